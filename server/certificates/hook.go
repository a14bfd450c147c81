package certificates

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/go-acme/lego/v5/challenge/dns01"
)

// hook is the provider "exec". It calls its program as lego does, but also ends the program's children,
// and tells what a failed one has printed.
type hook struct {
	program string
	raw     bool // the program works out the record itself
	between time.Duration
}

// Present implements challenge.Provider.
func (h hook) Present(ctx context.Context, domain, token, keyAuthorization string) error {
	return h.run(ctx, "present", domain, token, keyAuthorization)
}

// CleanUp implements challenge.Provider.
func (h hook) CleanUp(ctx context.Context, domain, token, keyAuthorization string) error {
	return h.run(ctx, "cleanup", domain, token, keyAuthorization)
}

// Sequential says that a program may keep only one value of a record.
func (h hook) Sequential() time.Duration { return h.between }

func (h hook) run(ctx context.Context, action, domain, token, keyAuthorization string) error {
	args := []string{action, "--", domain, token, keyAuthorization}
	if !h.raw {
		record := dns01.GetChallengeInfo(ctx, domain, keyAuthorization)
		args = []string{action, record.EffectiveFQDN, record.Value}
	}
	var printed lastBytes
	cmd := exec.CommandContext(ctx, h.program, args...)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &printed, &printed, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	switch err := cmd.Run(); {
	case ctx.Err() != nil:
		return fmt.Errorf("%s has not ended in time", h.program)
	case cmd.ProcessState == nil:
		return err
	case !cmd.ProcessState.Success():
		return fmt.Errorf("%s: %w: %q", h.program, err, strings.TrimSpace(string(printed)))
	default:
		return nil
	}
}

// lastBytes keeps the end of what is written to it.
type lastBytes []byte

// Write implements io.Writer.
func (l *lastBytes) Write(p []byte) (int, error) {
	const most = 300
	*l = append(*l, p[max(0, len(p)-most):]...)
	*l = (*l)[max(0, len(*l)-most):]
	return len(p), nil
}
