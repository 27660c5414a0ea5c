package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
)

// gatewayRecord is the content of gateway.json: the node's prediction address, and the parent process that holds the
// listener.
type gatewayRecord struct {
	Address string
	PID     int
}

func (c *cluster) gateway(t *testing.T) (record gatewayRecord) {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(c.directory, "data", "serving", "gateway.json"))
	if err == nil {
		err = json.Unmarshal(content, &record)
	}
	if err != nil {
		t.Fatal(err)
	}
	return record
}

// awaitResponses waits until the clients have received the given number of additional responses.
func (l *load) awaitResponses(t *testing.T, responses int) {
	t.Helper()
	count := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.times)
	}
	for want, deadline := count()+responses, time.Now().Add(hang.Timeout); count() < want; time.Sleep(time.Millisecond) {
		if l.failed.Load() > 0 || time.Now().After(deadline) {
			t.Fatalf("%d requests failed, and %d of %d further responses are missing", l.failed.Load(), want-count(), responses)
		}
	}
}

// killRole sends SIGKILL to the processes of a role. The cluster restarts them.
func (c *cluster) killRole(t *testing.T, role string) {
	t.Helper()
	if role == "leader" {
		role = "coordinator --id " + c.coordinator(t, true)
	}
	c.kill(t, role)
}

// TestNoRequestFailsWhenProcessesAreKilled kills serving processes, the agent and the leader while clients send
// requests continuously. It also deploys new versions, starts a rollout and rolls it back. No request may fail, and
// each response must match the version that it names. The soak adds random kills.
func TestNoRequestFailsWhenProcessesAreKilled(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	c.deploy(t, 1)
	l := startLoad(t, c.gateway(t).Address, 4)
	l.awaitResponses(t, 100)
	victims, swaps := []string{"serve", "agent", "leader"}, 1
	if soak.Enabled() {
		swaps = 10
		random := rand.New(rand.NewPCG(1, 2))
		for range 24 {
			victims = append(victims, victims[random.IntN(3)])
		}
	}
	for i, victim := range victims {
		c.killRole(t, victim)
		l.awaitResponses(t, 200)
		if (i+1)%(len(victims)/swaps) != 0 {
			continue
		}
		_, version := c.deploy(t, 2+i)
		for deadline := time.Now().Add(hang.Timeout); l.latestVersion.Load() != version; time.Sleep(time.Millisecond) {
			if l.failed.Load() > 0 || time.Now().After(deadline) {
				t.Fatalf("version %s is not being served", version)
			}
		}
	}
	for _, arguments := range [][]string{{"deploy", "served@1", "--traffic", "0.3"}, {"deployment", "rollback", "served"}} {
		if r := c.weir(t, arguments...); r.code != 0 {
			t.Errorf("weir %v: %+v", arguments, r)
		}
		c.killRole(t, "serve")
		l.awaitResponses(t, 100)
	}
	l.stop()
	l.report(t, len(victims)+2)
}

// gateways maps the PID of each gateway process, parent or child, to the PID of its parent.
func (c *cluster) gateways(t *testing.T) map[int]int {
	t.Helper()
	found := make(map[int]int)
	for pid, line := range c.processes() {
		if !strings.HasPrefix(line, c.binary+" gateway ") {
			continue
		}
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		_, rest, _ := strings.Cut(string(stat), ") ") // pid (comm) state ppid ...
		if fields := strings.Fields(rest); err == nil && len(fields) > 1 && fields[0] != "Z" {
			found[pid], _ = strconv.Atoi(fields[1])
		}
	}
	return found
}

// TestGatewayRecoversFromKills alternately kills the gateway's child, which serves requests, and its parent, which
// holds the listener. Clients retry a failed request once on a new connection.
func TestGatewayRecoversFromKills(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	c.deploy(t, 1)
	l := startRetryingLoad(t, c.gateway(t).Address, 4)
	l.awaitResponses(t, 100)
	kills := soak.Size(4, 20)
	for i := range kills {
		parentPID := c.gateway(t).PID
		victim := parentPID
		if i%2 == 0 {
			for pid, parent := range c.gateways(t) {
				if parent == parentPID {
					victim = pid
				}
			}
		}
		if err := syscall.Kill(victim, syscall.SIGKILL); err != nil {
			t.Error(err)
		}
		l.awaitResponses(t, 200)
		// Wait for full recovery before the next kill. An orphaned child keeps serving until a new parent and child
		// replace it.
		for deadline := time.Now().Add(hang.Timeout); ; time.Sleep(20 * time.Millisecond) {
			parentPID, running := c.gateway(t).PID, c.gateways(t)
			if _, alive := running[parentPID]; alive && running[victim] == 0 && len(running) == 2 {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("no recovery after killing %d; gateway processes: %v", victim, running)
			}
		}
	}
	l.stop()
	l.report(t, kills)
}
