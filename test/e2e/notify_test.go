package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
)

// webhook is a receiver that records the bodies of the requests that it accepts, by idempotency key.
type webhook struct {
	address string

	mu       sync.Mutex // guards the fields below
	bodies   map[string][]byte
	requests int
}

// listen starts the receiver. fail returns true if it has failed a request.
func (h *webhook) listen(t *testing.T, fail func(http.ResponseWriter, *http.Request) bool) {
	t.Helper()
	listener, err := net.Listen("tcp", h.address)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		failed := err != nil || fail(w, r)
		h.mu.Lock()
		defer h.mu.Unlock()
		h.requests++
		if !failed {
			h.bodies[r.Header.Get("Idempotency-Key")] = body
		}
	})}
	go server.Serve(listener) // exits when the server is closed
	t.Cleanup(func() { server.Close() })
}

// await returns the content of n distinct messages, once they have arrived.
func (h *webhook) await(t *testing.T, n int) (messages []string, requests int) {
	t.Helper()
	for deadline := time.Now().Add(hang.Timeout); len(messages) < n; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d of %d messages arrived", len(messages), n)
		}
		h.mu.Lock()
		messages, requests = nil, h.requests
		for _, body := range h.bodies {
			var m struct {
				Data   struct{ Cause string }
				Blocks []struct{ Text struct{ Type, Text string } }
			}
			if err := json.Unmarshal(body, &m); err != nil {
				t.Errorf("%s: %v", body, err)
			}
			if len(m.Blocks) == 2 && m.Blocks[1].Text.Type == "plain_text" {
				m.Data.Cause = m.Blocks[1].Text.Text
			}
			messages = append(messages, m.Data.Cause)
		}
		h.mu.Unlock()
	}
	return messages, requests
}

const notifiedSpec = `
apiVersion: weir/v1
kind: Workflow
name: notified
inputs: {n: {type: integer}}
notify: [{to: good}, {to: down}, {to: slow}, {to: broken}]
steps:
  load:
    operator: command
    secrets: [KEY]
    with: {command: [sh, -c, 'echo "ValueError: $0 <!channel> & \"$KEY\"" >&2; exit 1', "n=${inputs.n};"]}
`

// TestNotificationsArriveDespiteReceiversAndLeaderKills fails runs while one receiver is down, one hangs and one
// returns 500, and kills the leader with requests in flight.
func TestNotificationsArriveDespiteReceiversAndLeaderKills(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	p := startControlPlane(t, "local", []string{t.TempDir(), t.TempDir(), t.TempDir()})
	home := t.TempDir()
	t.Cleanup(func() { stopServing(home) })
	addresses := strings.Join(p.addresses, ",")
	environment := baseEnvironment(home, "WEIR_TOKEN="+planeToken, "WEIR_ADDR="+addresses)
	agent := exec.Command(p.binary, "agent", "--name", "n1", "--coordinators", addresses, "--serve-port", "0",
		"--storage", p.storage, "--dir", filepath.Join(home, "tasks"), "--metrics-listen", "")
	agent.Env, agent.SysProcAttr = environment, exitWithParent()
	if err := agent.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = agent.Process.Signal(syscall.SIGTERM) // It may have exited already.
		_ = agent.Wait()
	})
	weir := func(code int, arguments ...string) string {
		t.Helper()
		r := run(t, p.binary, environment, arguments...)
		if r.code != code {
			t.Fatalf("weir %v: exit code %d\n%s%s", arguments, r.code, r.stdout, r.stderr)
		}
		return r.stdout + r.stderr
	}
	weir(0, "secret", "set", "KEY", "--file", writeTestFile(t, filepath.Join(home, "key"), "hidden-value"))

	names := []string{"good", "down", "slow", "broken"}
	hooks := make(map[string]*webhook)
	for i, address := range freePorts(t, len(names)) {
		name, format := names[i], []string{"json", "slack"}[i%2]
		hooks[name] = &webhook{address: address, bodies: make(map[string][]byte)}
		weir(0, "notify", "add", name, "--format", format, "--file", writeTestFile(t, filepath.Join(home, "url"), "http://"+address+"/hidden"))
	}
	var failing atomic.Bool
	accept := func(http.ResponseWriter, *http.Request) bool { return false }
	hooks["good"].listen(t, accept)
	hooks["slow"].listen(t, func(_ http.ResponseWriter, r *http.Request) bool {
		hangs := failing.Load()
		if hangs {
			<-r.Context().Done()
		}
		return hangs
	})
	hooks["broken"].listen(t, func(w http.ResponseWriter, _ *http.Request) bool {
		fails := failing.Load()
		if fails {
			w.WriteHeader(http.StatusInternalServerError)
		}
		return fails
	})

	const numRuns, runsPerLeader = 20, 4
	spec := writeTestFile(t, filepath.Join(home, "notified.yaml"), notifiedSpec)
	silent := writeTestFile(t, filepath.Join(home, "silent.yaml"), edit.First(notifiedSpec, "notify:", "x-notify:"))
	var with, without []time.Duration
	timeRun := func(file string, n int) time.Duration {
		start := time.Now()
		weir(1, "submit", file, "-p", "n="+strconv.Itoa(n), "--watch")
		return time.Since(start)
	}
	failing.Store(true)
	for n := range numRuns {
		without, with = append(without, timeRun(silent, n)), append(with, timeRun(spec, n))
		hooks["good"].await(t, n+1) // The failing receivers do not hold it up.
		if n%runsPerLeader == runsPerLeader-1 {
			leader := p.leader()
			p.kill(leader)
			p.start(leader)
			p.awaitStable()
		}
	}
	if out := weir(0, "notify", "ls") + weir(0, "notify", "log") + weir(1, "notify", "test", "down"); !strings.Contains(out, "HTTP 500") ||
		!strings.Contains(out, "connection refused") || strings.Contains(out, "hidden") {
		t.Errorf("while the receivers fail:\n%s", out)
	}
	failing.Store(false)
	hooks["down"].listen(t, accept)

	for i, name := range names {
		messages, requests := hooks[name].await(t, numRuns)
		t.Logf("%-6s %d of %d messages, in %d requests", name, len(messages), numRuns, requests)
		for n := range numRuns {
			want := fmt.Sprintf([]string{`n=%d; <!channel> & "***"`, `n=%d; &lt;!channel&gt; &amp; "***"`}[i%2], n)
			if len(messages) != numRuns || !slices.ContainsFunc(messages, func(text string) bool { return strings.Contains(text, want) }) {
				t.Fatalf("%s lacks %s: %q", name, want, messages)
			}
		}
	}
	logLatencies(t, "run without notify", without)
	logLatencies(t, "run with three failing receivers", with)
}
