package discovery

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAgentsFindTheirGateway(t *testing.T) {
	dir := t.TempDir()
	if info, err := Find(dir); err == nil {
		t.Errorf("found %+v in an empty directory", info)
	}
	want := GatewayInfo{Address: "127.0.0.1:8000", PID: 7, Version: "v1"}
	if err := Publish(dir, want); err != nil {
		t.Fatal(err)
	}
	if got, err := Find(dir); err != nil || got != want {
		t.Errorf("%+v, %v", got, err)
	}
}

// The gateway uses the binary that the agent sets, but only if it is executable.
func TestProgramOfAGateway(t *testing.T) {
	dir := t.TempDir()
	program := filepath.Join(dir, "weir")
	check := func(want string) {
		t.Helper()
		if got := Program(dir, "own"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	check("own")
	if err := SetProgram(dir, program); err != nil {
		t.Fatal(err)
	}
	check("own") // The file does not exist.
	if err := os.WriteFile(program, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	check("own")
	if err := os.Chmod(program, 0o700); err != nil {
		t.Fatal(err)
	}
	check(program)
	if err := SetProgram(dir, "weir"); err != nil {
		t.Fatal(err)
	}
	check("own")
}

func TestSocketInLongPath(t *testing.T) {
	for name, socket := range map[string]func(dir, name string) (string, func(), error){"this platform": Socket, "without /proc": linkSocket} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), strings.Repeat("deep/", 30))
			if err := os.MkdirAll(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			address, release, err := socket(dir, SocketFile)
			if err != nil {
				t.Fatal(err)
			}
			listener, err := net.Listen("unix", address)
			release()
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()
			if _, err := os.Stat(filepath.Join(dir, SocketFile)); err != nil {
				t.Error(err)
			}
			if _, err := os.Stat(address); err == nil {
				t.Errorf("%s exists after its release", address)
			}
		})
	}
}

func TestTracingVariablesReachTheGateway(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct {
		environment, want string
		changed           bool
	}{
		{"PATH=/bin", "", false},
		{"OTEL_B=x=y SECRET=1 OTEL_A=1", "OTEL_A=1 OTEL_B=x=y", true},
		{"OTEL_A=1 OTEL_B=x=y", "OTEL_A=1 OTEL_B=x=y", false},
		{"", "", true},
	} {
		changed, err := SetTracing(dir, TracingVariables(strings.Fields(c.environment)))
		if got := strings.Join(Tracing(dir), " "); err != nil || changed != c.changed || got != c.want {
			t.Errorf("%q: got %q, changed %v, %v", c.environment, got, changed, err)
		}
	}
}
