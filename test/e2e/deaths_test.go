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
)

// gatewayRecord is what a gateway says of itself: where the node answers for all deployments, and which process keeps that address.
type gatewayRecord struct {
	Address string
	PID     int
}

func (c *cluster) gateway(t *testing.T) (said gatewayRecord) {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(c.directory, "data", "serving", "gateway.json"))
	if err == nil {
		err = json.Unmarshal(content, &said)
	}
	if err != nil {
		t.Fatal(err)
	}
	return said
}

// awaitMore returns when clients have got a number of further answers.
func (l *load) awaitMore(t *testing.T, answers int) {
	t.Helper()
	count := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.times)
	}
	for want, deadline := count()+answers, time.Now().Add(patience); count() < want; time.Sleep(time.Millisecond) {
		if l.failed.Load() > 0 || time.Now().After(deadline) {
			t.Fatalf("%d requests have failed, and %d of %d further ones are not answered", l.failed.Load(), want-count(), answers)
		}
	}
}

// killRole ends processes of a role by SIGKILL. The cluster starts them again.
func (c *cluster) killRole(t *testing.T, role string) {
	t.Helper()
	if role == "leader" {
		role = "coordinator --id " + c.coordinator(t, true)
	}
	c.kill(t, role)
}

// TestDeathsUnderLoad kills serving processes, the agent and the leader while clients ask without a pause. Meanwhile it deploys new
// versions, tries one beside another, and takes it back. No request may fail, and every answer is that of the version which it names. The
// long suites do so for minutes.
func TestDeathsUnderLoad(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	c.deploy(t, 1)
	l := startLoad(t, c.gateway(t).Address, 4)
	l.awaitMore(t, 100)
	victims, swaps := []string{"serve", "agent", "leader"}, 1
	if soak {
		swaps = 10
		random := rand.New(rand.NewPCG(1, 2))
		for range 60 {
			victims = append(victims, victims[random.IntN(3)])
		}
	}
	for i, victim := range victims {
		c.killRole(t, victim)
		l.awaitMore(t, 200)
		if (i+1)%(len(victims)/swaps) != 0 {
			continue
		}
		_, version := c.deploy(t, 2+i)
		for deadline := time.Now().Add(patience); l.newest.Load() != version; time.Sleep(time.Millisecond) {
			if l.failed.Load() > 0 || time.Now().After(deadline) {
				t.Fatalf("version %s does not answer", version)
			}
		}
	}
	for _, arguments := range [][]string{{"deploy", "served@1", "--traffic", "0.3"}, {"deployment", "rollback", "served"}} {
		if r := c.weir(t, arguments...); r.code != 0 {
			t.Errorf("weir %v: %+v", arguments, r)
		}
		c.killRole(t, "serve")
		l.awaitMore(t, 100)
	}
	l.stop()
	l.report(t, len(victims)+2)
}

// gateways returns the processes that keep the address of the node or answer there, by their numbers, each with that of its parent.
func (c *cluster) gateways(t *testing.T) map[int]int {
	t.Helper()
	found := make(map[int]int)
	for pid, line := range c.processes() {
		if !strings.HasPrefix(line, c.binary+" gateway ") {
			continue
		}
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		_, rest, _ := strings.Cut(string(stat), ") ") // number, (program), state, parent and more
		if fields := strings.Fields(rest); err == nil && len(fields) > 1 && fields[0] != "Z" {
			found[pid], _ = strconv.Atoi(fields[1])
		}
	}
	return found
}

// TestDeathsOfGateways kills the process that answers and the one that keeps its address, in turn. Clients repeat what broke once, on a new
// connection.
func TestDeathsOfGateways(t *testing.T) {
	t.Parallel()
	c := pooledCluster(t)
	c.deploy(t, 1)
	l := startPatientLoad(t, c.gateway(t).Address, 4)
	l.awaitMore(t, 100)
	kills := 4
	if soak {
		kills = 30
	}
	for i := range kills {
		keeper := c.gateway(t).PID
		victim := keeper
		if i%2 == 0 {
			for pid, parent := range c.gateways(t) {
				if parent == keeper {
					victim = pid
				}
			}
		}
		if err := syscall.Kill(victim, syscall.SIGKILL); err != nil {
			t.Error(err)
		}
		l.awaitMore(t, 200)
		// One death is repaired before the next: after that of the keeper, the process that answered goes on until another pair does.
		for deadline := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
			keeper, living := c.gateway(t).PID, c.gateways(t)
			if _, lives := living[keeper]; lives && living[victim] == 0 && len(living) == 2 {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("after the death of %d: %v", victim, living)
			}
		}
	}
	l.stop()
	l.report(t, kills)
}
