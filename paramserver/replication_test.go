package paramserver_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/training"
)

// replicaSet is a set of servers with replicated partitions, and a fake coordinator.
type replicaSet struct {
	*servers
	store   blob.Store
	current *weirv1.Assignment
	copies  []training.Copies // desired copy lists
	sent    []training.Copies // copy lists that the servers have received
	alive   []training.Server
}

// newReplicaSet starts size servers and places the partitions on the first ones.
func newReplicaSet(t *testing.T, sp *weirv1.TaskSpec, size, first int) *replicaSet {
	t.Helper()
	network := memnet.New()
	var listeners []net.Listener
	for i := range size {
		l, err := network.Listen(fmt.Sprintf("s%d:0", i))
		if err != nil {
			t.Fatal(err)
		}
		listeners = append(listeners, l)
	}
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	f := &replicaSet{servers: start(t, sp, store, 2, 6, listeners...), copies: make([]training.Copies, 6), sent: make([]training.Copies, 6)}
	f.dial, f.store = network.Dial, store
	f.current = proto.CloneOf(f.assignment)
	f.current.Fence.Index = 0
	for i := range first {
		f.alive = append(f.alive, training.Server{Task: f.task(i), Node: fmt.Sprint(i)})
	}
	f.arrange()
	return f
}

func (rs *replicaSet) task(i int) string { return rs.assignment.Servers[i].TaskId }

// arrange sends the next assignment to all servers. It returns false if nothing changes.
func (rs *replicaSet) arrange() bool {
	next := training.Arrange(rs.copies, rs.alive, 2)
	a := proto.CloneOf(rs.current)
	a.Fence.Index++
	a.Servers, a.Copies = nil, nil
	indexOf := make(map[string]uint32)
	for i, server := range rs.alive {
		indexOf[server.Task] = uint32(i)
		member := proto.CloneOf(rs.assignment.Servers[slices.IndexFunc(rs.assignment.Servers, func(m *weirv1.Member) bool { return m.TaskId == server.Task })])
		member.Indices = nil
		for p := range next {
			if next[p].Primary() == server.Task {
				member.Indices = append(member.Indices, uint32(p))
			}
		}
		a.Servers = append(a.Servers, member)
	}
	changed := false
	for p := range next {
		if !slices.Equal(next[p].Listed, rs.sent[p].Listed) || next[p].Joining != rs.sent[p].Joining {
			next[p].Fence, changed = training.FenceOf(a.Fence), true
		}
		c := &weirv1.Copies{Fence: &weirv1.Fence{Index: next[p].Fence.Index}}
		for _, task := range next[p].Listed {
			c.Listed = append(c.Listed, indexOf[task])
		}
		if next[p].Joining != "" {
			c.Joining = new(indexOf[next[p].Joining])
		}
		a.Copies = append(a.Copies, c)
	}
	if !changed {
		return false
	}
	rs.current, rs.copies, rs.sent = a, next, slices.Clone(next)
	for i, session := range rs.sessions {
		if rs.kill[i] != nil && slices.ContainsFunc(rs.alive, func(s training.Server) bool { return s.Task == rs.task(i) }) {
			session.assign(a)
		}
	}
	return true
}

// killServer kills a server and removes it from all copy lists.
func (rs *replicaSet) killServer(i int) {
	rs.kill[i]()
	<-rs.results[i]
	rs.kill[i] = nil
	rs.alive = slices.DeleteFunc(rs.alive, func(s training.Server) bool { return s.Task == rs.task(i) })
	for p := range rs.copies {
		c := &rs.copies[p]
		c.Listed = slices.DeleteFunc(slices.Clone(c.Listed), func(task string) bool { return task == rs.task(i) })
		if c.Joining == rs.task(i) {
			c.Joining = ""
		}
	}
	rs.arrange()
}

// applyReports applies the servers' copy reports until there are no more, and returns the number of joins.
func (rs *replicaSet) applyReports(t *testing.T) (joined int) {
	t.Helper()
	for {
		synctest.Wait()
		applied := false
		for _, session := range rs.sessions {
			for len(session.delivered) > 0 {
				report := (<-session.delivered).GetCopy()
				if report == nil || report.Fence.GetIndex() != rs.copies[report.Partition].Fence.Index {
					continue
				}
				c := &rs.copies[report.Partition]
				if report.Lost == "" && c.Joining != report.TaskId {
					continue
				}
				if report.Lost == "" {
					c.Listed, joined = append(slices.Clone(c.Listed), report.TaskId), joined+1
				} else {
					t.Logf("partition %d loses %s: %s", report.Partition, report.TaskId, report.Lost)
					c.Listed = slices.DeleteFunc(slices.Clone(c.Listed), func(task string) bool { return task == report.TaskId })
				}
				if c.Joining == report.TaskId {
					c.Joining = ""
				}
				applied = true
			}
		}
		if !applied {
			return joined
		}
		rs.arrange()
	}
}

func clippedSpec(t *testing.T) *weirv1.TaskSpec {
	return withSettings(t, spec(t, numUnits), map[string]any{"clip_norm": 1e6})
}

func withSettings(t *testing.T, sp *weirv1.TaskSpec, settings map[string]any) *weirv1.TaskSpec {
	var config map[string]any
	if err := json.Unmarshal([]byte(sp.Config), &config); err != nil {
		t.Fatal(err)
	}
	maps.Copy(config, settings)
	encoded, err := json.Marshal(config)
	if err != nil {
		t.Fatal(err)
	}
	sp.Config = string(encoded)
	return sp
}

// Servers are killed and replaced one after another during training. With clipping, the partitions also depend on each
// other for the norm.
func TestFailoverLosesNoUpdate(t *testing.T) {
	for name, sp := range map[string]*weirv1.TaskSpec{"plain": spec(t, numUnits), "clipped": clippedSpec(t)} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newReplicaSet(t, sp, 5, 3)
				defer f.stop(t)
				values, want := make([]float32, numParameters), make([]float32, numParameters)
				step := uint64(0)
				train := func(steps int) {
					t.Helper()
					client := f.connect(t, f.current, numParameters, func(task, reason string) {})
					defer client.disconnect()
					if newest, err := client.Newest(); err != nil || newest != step {
						t.Fatalf("the newest version is %d, want %d: %v", newest, step, err)
					}
					if step == 0 {
						if _, err := client.Pull(0, want); err != nil {
							t.Fatal(err)
						}
					}
					for range steps {
						if _, err := client.Step(step, gradient(0, 2, 4), false, values); err != nil {
							t.Fatal(err)
						}
						step++
						for i := range want {
							want[i] -= float32(0.1 * 2)
							if values[i] != want[i] {
								t.Fatalf("version %d: parameter %d is %v, want %v", step, i, values[i], want[i])
							}
						}
					}
				}
				train(3)
				for next := 3; next < 5; next++ {
					f.killServer(next - 3)
					train(2)
					f.alive = append(f.alive, training.Server{Task: f.task(next), Node: fmt.Sprint(next)})
					f.arrange()
					for rounds := 0; rounds < 30 && (f.applyReports(t) > 0 || rounds < 3); rounds++ {
						train(1) // A copy can join only once the version before its snapshot is retired.
					}
					for p, c := range f.copies {
						if len(c.Listed) != 2 {
							t.Fatalf("partition %d has copies on %v", p, c.Listed)
						}
					}
				}
			})
		})
	}
}

// slowConn delays every read.
type slowConn struct{ net.Conn }

func (c slowConn) Read(b []byte) (int, error) {
	defer time.Sleep(10 * time.Millisecond)
	return c.Conn.Read(b)
}

// A copy whose round trip exceeds a training step is always behind when its acknowledgment arrives.
func TestHighLatencyCopyJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newReplicaSet(t, spec(t, numUnits), 2, 1)
		defer f.stop(t)
		fastDial := f.dial
		client := f.connect(t, f.current, numParameters, failOnSuspicion(t))
		defer client.disconnect()
		f.dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := fastDial(ctx, address)
			return slowConn{conn}, err
		}
		f.alive = append(f.alive, training.Server{Task: f.task(1), Node: "1"})
		f.arrange()
		values := make([]float32, numParameters)
		for step := range uint64(500) {
			if _, err := client.Step(step, gradient(0, 2, 4), false, values); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond) // simulated computation
			if len(f.sessions[0].delivered) > 0 {
				if report := (<-f.sessions[0].delivered).GetCopy(); report.GetTaskId() != f.task(1) || report.GetLost() != "" {
					t.Errorf("the primary reports %v", report)
				}
				return
			}
		}
		t.Error("the copy has not joined")
	})
}
