package api

import (
	"strings"
	"testing"
)

func TestExecRefusesVariableAsProgram(t *testing.T) {
	for program, refused := range map[string]bool{"KEY=a/hunter2": true, "./a=b": false, "env": false} {
		err := (&ExecRequest{Command: []string{program, "A=b"}}).Validate()
		if (err != nil) != refused || refused && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v", program, err)
		}
	}
}
