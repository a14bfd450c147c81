package config

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const traced = "[traces]\nendpoint = \"http://file.test:4318\"\nratio = 0.25\nasked = 5\nwakes = 3\n"

func TestTraces(t *testing.T) {
	const file, base = "http://file.test:4318/v1/traces", "OTEL_EXPORTER_OTLP_ENDPOINT=https://env.test/otlp/"
	const fromBase = "https://env.test/otlp/v1/traces"
	for _, tc := range []struct {
		file, env string
		want      Traces
	}{
		{"", "", defaultTraces},
		{"", "OTEL_EXPORTER_OTLP_PROTOCOL=grpc OTEL_TRACES_SAMPLER=xray", defaultTraces},
		{traced, "", Traces{file, 0.25, true, 5, 3}},
		{"[traces]\nendpoint = 'http://c/own'\nratio = 0\n", "", Traces{"http://c/own", 0, true, 100, 10}},
		{traced, base, Traces{fromBase, 0.25, true, 5, 3}},
		{traced, base + " OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://t", Traces{"http://t", 0.25, true, 5, 3}},
		{traced, base + " TENEMENT_TRACES_ENDPOINT=http://own/ TENEMENT_TRACES_RATIO=0.5", Traces{"http://own/v1/traces", 0.5, true, 5, 3}},
		{traced, "OTEL_SDK_DISABLED=TRUE OTEL_EXPORTER_OTLP_PROTOCOL=grpc", defaultTraces},
		{traced, "OTEL_TRACES_EXPORTER=none", defaultTraces},
		{traced, "OTEL_TRACES_SAMPLER=parentbased_traceidratio OTEL_TRACES_SAMPLER_ARG=0.01", Traces{file, 0.01, true, 5, 3}},
		{traced, "OTEL_TRACES_SAMPLER=always_on", Traces{file, 1, false, 5, 3}},
		{traced, "OTEL_TRACES_SAMPLER=always_off", Traces{file, 0, false, 5, 3}},
		{"", base + " OTEL_TRACES_SAMPLER=always_off", Traces{fromBase, 0, false, 100, 0}},
		{traced, "OTEL_EXPORTER_OTLP_PROTOCOL=grpc OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=http/json", Traces{file, 0.25, true, 5, 3}},
	} {
		if c, _ := load(t, tc.file, strings.Fields(tc.env)...); c.Traces != tc.want || len(c.Warnings) > 0 {
			t.Errorf("%q with %q: got %+v and %q, want %+v", tc.file, tc.env, c.Traces, c.Warnings, tc.want)
		}
	}
}

func TestTracesProblems(t *testing.T) {
	for _, tc := range []struct{ file, env, want string }{
		{traced, "OTEL_EXPORTER_OTLP_PROTOCOL=grpc", "does not send traces over gRPC"},
		{traced, "OTEL_TRACES_EXPORTER=zipkin", "OTEL_TRACES_EXPORTER"},
		{traced, "OTEL_TRACES_SAMPLER=xray", "traceidratio"},
		{traced, "OTEL_TRACES_SAMPLER=traceidratio OTEL_TRACES_SAMPLER_ARG=NaN", wantRatio},
		{traced, "OTEL_EXPORTER_OTLP_HEADERS=a=b,Authorization:sesame", "entry 2"},
		{traced, "OTEL_EXPORTER_OTLP_ENDPOINT=collector:4318", "OTEL_EXPORTER_OTLP_ENDPOINT"},
		{"[traces]\nendpoint = 'https://me:sesame@c'\n", "", ":2: traces.endpoint"},
		{"[traces]\nratio = 10\n", "", "traces.ratio"},
		{"[traces]\nwake = 1\n", "", "wakes"},
		{"[settings]\naccess_log_format = 'apache'\n", "", "vhost_combined"},
	} {
		_, err := Load(options(write(t, map[string]string{fileName: tc.file}), strings.Fields(tc.env)...))
		if err == nil || !strings.Contains(err.Error(), tc.want) || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%q with %q: got %v, want %q and no secret", tc.file, tc.env, err, tc.want)
		}
	}
}

func TestVariablesForOthersStopNoServer(t *testing.T) {
	c, _ := load(t, "", "OTEL_EXPORTER_OTLP_ENDPOINT=http://c:4317", "OTEL_EXPORTER_OTLP_PROTOCOL=grpc")
	if c.Traces != defaultTraces || !strings.Contains(strings.Join(c.Warnings, "\n"), "no traces are sent: OTEL_EXPORTER_OTLP_PROTOCOL") {
		t.Errorf("got %+v and %q", c.Traces, c.Warnings)
	}
}

func TestExporterHeadersAreNotShown(t *testing.T) {
	c, _ := load(t, traced, "OTEL_EXPORTER_OTLP_HEADERS=Authorization=Bearer%20sesame")
	asJSON, err := json.Marshal(c)
	if all := string(asJSON) + string(c.Render()); err != nil || strings.Contains(all, "sesame") {
		t.Errorf("%v: %s", err, all)
	}
}

func TestAccessLogPath(t *testing.T) {
	for given, want := range map[string]string{"": "", "off": "", "stdout": "stdout", "/dev/stdout": "stdout", "/l/../a": "/a"} {
		if c, _ := load(t, "[settings]\naccess_log = '"+given+"'\n"); c.AccessLog.Path != want {
			t.Errorf("%q: got %q, want %q", given, c.AccessLog.Path, want)
		}
	}
	c, dir := load(t, "[settings]\naccess_log = 'a.log'\n"+oneService)
	warned := slices.ContainsFunc(c.Warnings, func(w string) bool { return strings.Contains(w, "access_log lies in the workdir") })
	if c.AccessLog.Path != filepath.Join(dir, "a.log") || !warned {
		t.Errorf("got %q and %q", c.AccessLog.Path, c.Warnings)
	}
}
