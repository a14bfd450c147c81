package api_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/tenement-fleet/tenement/api"
)

func fromJSON(t *testing.T, fields string) *api.Service {
	t.Helper()
	s := &api.Service{Name: "web"}
	if err := json.Unmarshal([]byte("{"+fields+"}"), s); err != nil {
		t.Fatal(err)
	}
	s.SetDefaults()
	return s
}

func TestValidateImageAndCalls(t *testing.T) {
	for fields, refused := range map[string]string{
		`"image":"nginx"`: "",
		`"image":"a.example:5000/b:1","user":"1:1"`:          "",
		`"image":"a","writable":["/data","media"]`:           "",
		`"image":"a","stop_signal":"quit"`:                   "",
		`"image":"a","health":"/","health_command":"none"`:   "",
		`"image":"a","allow":["shop","*:{id}","b:alice"]`:    "",
		`"command":"a","network":"private","allow":["none"]`: "",
		`"args":["a"]`:                                            "command",
		`"image":"a","command":"'"`:                               "command",
		`"image":"https://example.com/a"`:                         "image",
		`"image":"a b"`:                                           "image",
		`"image":"me:sesame@example.com/a"`:                       "image",
		`"image":"a","user":"a:b:c"`:                              "user",
		`"command":"a","user":"www"`:                              "user",
		`"command":"a","writable_root":true`:                      "writable_root",
		`"image":"a","writable":["appdata:/data"]`:                "writable",
		`"image":"a","writable":["/srv:/data:rw"]`:                "writable",
		`"image":"a","writable":["/"]`:                            "writable",
		`"image":"a","writable":["/a","/a/b"]`:                    "writable",
		`"image":"a","build":"make"`:                              "build",
		`"image":"a","rootfs":"/srv"`:                             "rootfs",
		`"image":"a","isolation_fallbacks":["process"]`:           "isolation",
		`"command":"a","isolation":"process","network":"private"`: "network",
		`"image":"a","stop_signal":"STOP"`:                        "stop_signal",
		`"image":"a","health":"/","health_command":"true"`:        "health_command",
		`"image":"a","listen":65536`:                              "listen",
		`"image":"a","allow":["a:"]`:                              "allow",
		`"image":"a","allow":["none","a"]`:                        "allow",
	} {
		err := fromJSON(t, fields).Validate()
		got := ""
		for _, fe := range api.FieldsOf(err) {
			got += fe.Field
		}
		if got != refused || err != nil && strings.Contains(err.Error(), "sesame") {
			t.Errorf("%s: got %v, want %q refused", fields, err, refused)
		}
	}
}

// Each of these runs another program, also after a copy and after a trip through JSON.
func TestImagesThatDiffer(t *testing.T) {
	all := []string{`"image":"a"`, `"image":"b"`, `"image":"a","args":[]`, `"image":"a","args":["x"]`, `"image":"a","command":"x"`, `"image":"a","network":"host"`}
	for i, one := range all {
		s := fromJSON(t, strings.Trim(asJSON(t, fromJSON(t, one).Clone()), "{}\n"))
		for j, other := range all {
			if o := fromJSON(t, other); s.Equal(o) != (i == j) || s.SameProgram(o) != (i == j) {
				t.Errorf("%s and %s: equal %t, same program %t", one, other, s.Equal(o), s.SameProgram(o))
			}
		}
	}
}

func TestCallersMatch(t *testing.T) {
	callers := []api.Ref{{Service: "shop", ID: "alice"}, {Service: "shop", ID: "bob"}, {Service: "none", ID: "alice"}}
	for entry, want := range map[api.Callers][]int{
		"*": {0, 1, 2}, "shop": {0, 1}, "shop:*": {0, 1}, "shop:bob": {1}, "shop:{id}": {0}, "*:{id}": {0, 2},
		"sho": nil, "none": nil, "none:*": {2},
	} {
		for i, caller := range callers {
			if got := entry.Match(caller, api.Ref{Service: "db", ID: "alice"}); got != slices.Contains(want, i) {
				t.Errorf("%q lets %s call db:alice: %t", entry, caller, got)
			}
		}
	}
}

func TestExpandBrace(t *testing.T) {
	if got := api.Expand("{brace}id} {id} {brace}brace}", api.Ref{ID: "one"}, "", 0, ""); got != "{id} one {brace}" {
		t.Errorf("got %q", got)
	}
}

func TestLiteral(t *testing.T) {
	const text = "ab{id}#c {name}{data_dir}{port}{socket} {brace}id} {{id}} {other}"
	if got := api.Expand(api.Literal(text), api.Ref{Service: "a", ID: "one"}, "/d", 1, "/s"); got != text {
		t.Errorf("got %q", got)
	}
}
