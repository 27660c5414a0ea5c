package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/health"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// votingDisk is Raft storage that still stores terms and votes when it is full, as a real disk does.
type votingDisk struct {
	*raft.InmemStore
	snapshots raft.SnapshotStore
	isFull    atomic.Bool
	isBroken  atomic.Bool // appends fail although there is space
}

func (d *votingDisk) checkSpace(int64) error {
	if d.isFull.Load() {
		return syscall.ENOSPC
	}
	return nil
}

func (d *votingDisk) StoreLogs(logs []*raft.Log) error {
	switch {
	case d.isFull.Load():
		return syscall.ENOSPC
	case d.isBroken.Load():
		return syscall.EIO
	}
	return d.InmemStore.StoreLogs(logs)
}

type joinedMember struct {
	*Coordinator
	disk   *votingDisk
	cancel func()
	exited chan struct{}
}

func (m *joinedMember) stop() {
	m.cancel()
	<-m.exited
}

// joinedCluster is a cluster whose coordinators are configured with only their own addresses, as after a join with a token.
type joinedCluster struct {
	t       *testing.T
	network *memnet.Network
	members map[string]*joinedMember
}

const threeVoters = "c1 h1:1 voter, c2 h2:1 voter, c3 h3:1 voter"

// withJoinedCluster runs c1, c2 and c3 on the hosts h1, h2 and h3 in virtual time. c1 leads.
func withJoinedCluster(t *testing.T, test func(*testing.T, *joinedCluster)) {
	synctest.Test(t, func(t *testing.T) {
		w := &joinedCluster{t: t, network: memnet.New(), members: make(map[string]*joinedMember)}
		defer w.stopAll()
		w.start("c1", "h1")
		w.start("c2", "h2", "h1")
		w.start("c3", "h3", "h1")
		w.awaitHealthy(threeVoters)
		test(t, w)
	})
}

func (w *joinedCluster) stopAll() {
	for _, m := range w.members {
		m.stop()
	}
	<-time.After(time.Minute) // lets Raft's replication goroutines exit
}

// start runs a coordinator, with its earlier disk if it has one.
func (w *joinedCluster) start(id, host string, joinHosts ...string) {
	disk := &votingDisk{InmemStore: raft.NewInmemStore(), snapshots: raft.NewInmemSnapshotStore()}
	if earlier := w.members[id]; earlier != nil {
		disk = earlier.disk
	}
	cfg := Config{ID: id, Peers: []Peer{{ID: id, Address: host + ":1", RaftAddress: host + ":2"}}, Token: "s"}
	for _, other := range joinHosts {
		cfg.Join = append(cfg.Join, other+":1")
		cfg.RaftSeeds = append(cfg.RaftSeeds, other+":2")
	}
	listener, err := w.network.Listen(host + ":1")
	w.check(err)
	raftListener, err := w.network.Listen(host + ":2")
	w.check(err)
	c, err := New(cfg, Network{Listener: listener, RaftListener: raftListener, Dial: w.network.Host(host).Dial},
		&Storage{Logs: disk, Stable: disk, Snapshots: disk.snapshots, TryRoom: disk.checkSpace}, nil, nil)
	w.check(err)
	ctx, cancel := context.WithCancel(context.Background())
	m := &joinedMember{Coordinator: c, disk: disk, cancel: cancel, exited: make(chan struct{})}
	w.members[id] = m
	go func() {
		defer close(m.exited)
		if err := c.Run(ctx); err != nil {
			w.t.Errorf("%s: %v", id, err)
		}
	}()
}

func (w *joinedCluster) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *joinedCluster) call(f func(context.Context, weirv1.ControlClient) error) error {
	var addresses []string
	for _, m := range w.members {
		addresses = append(addresses, m.self.Address)
	}
	client, err := control.New(control.Config{Addresses: addresses, Token: "s", Dial: w.network.Dial})
	w.check(err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(w.t.Context(), 30*time.Second)
	defer cancel()
	return f(ctx, client.Control())
}

func (w *joinedCluster) write() error {
	return w.call(func(ctx context.Context, client weirv1.ControlClient) error {
		_, err := client.CreateJoinToken(ctx, &weirv1.CreateJoinTokenRequest{Role: "node"})
		return err
	})
}

func (w *joinedCluster) remove(id string) error {
	return w.call(func(ctx context.Context, client weirv1.ControlClient) error {
		_, err := client.RemoveCoordinator(ctx, &weirv1.RemoveCoordinatorRequest{Id: id, RequestId: "remove-" + id})
		return err
	})
}

func (w *joinedCluster) await(what string, holds func(*weirv1.ShowClusterResponse) bool) (cluster *weirv1.ShowClusterResponse) {
	w.t.Helper()
	for range 100 {
		w.check(w.call(func(ctx context.Context, client weirv1.ControlClient) (err error) {
			cluster, err = client.ShowCluster(ctx, &weirv1.ShowClusterRequest{})
			return err
		}))
		if holds(cluster) {
			return cluster
		}
		<-time.After(time.Second)
	}
	w.t.Fatalf("got %v with findings %v, want %s", cluster.Coordinators, cluster.Findings, what)
	return nil
}

// awaitHealthy waits until the cluster lists exactly these members, none of which lags or has a problem.
func (w *joinedCluster) awaitHealthy(want string) {
	w.t.Helper()
	w.await(want, func(cluster *weirv1.ShowClusterResponse) bool {
		var got []string
		for _, c := range cluster.Coordinators {
			if c.Lag == nil || c.GetLag() > 0 || c.Problem != "" {
				return false
			}
			got = append(got, fmt.Sprintf("%s %s %s", c.Id, c.Address, c.Suffrage))
		}
		return strings.Join(got, ", ") == want
	})
}

// awaitError waits for a finding that fails 'weir doctor', and returns the members.
func (w *joinedCluster) awaitError(text string) []*weirv1.Coordinator {
	w.t.Helper()
	matches := func(f *weirv1.Finding) bool { return f.State == health.Error && strings.Contains(f.Text, text) }
	return w.await(text, func(cluster *weirv1.ShowClusterResponse) bool { return slices.ContainsFunc(cluster.Findings, matches) }).Coordinators
}

// propose commits an entry on c1, without the checks of the API.
func (w *joinedCluster) propose(entry *weirv1.Entry) {
	result, err := w.members["c1"].node.Propose(w.t.Context(), entry)
	w.check(errors.Join(err, result.Err))
}

func TestMemberThatCannotAppendLetsOthersLead(t *testing.T) {
	for name, fail := range map[string]func(*joinedCluster, *joinedMember){
		"full disk": func(_ *joinedCluster, m *joinedMember) { m.disk.isFull.Store(true) },
		"I/O error": func(_ *joinedCluster, m *joinedMember) { m.disk.isBroken.Store(true) },
		"full disk with the longest log": func(w *joinedCluster, m *joinedMember) {
			w.network.Isolate("h1")
			m.node.Raft().Barrier(0)
			synctest.Wait()
			m.disk.isFull.Store(true)
			if err := m.node.Barrier(w.t.Context()); err == nil || m.node.Raft().LastIndex() <= w.members["c2"].node.Raft().LastIndex() {
				w.t.Fatalf("c1 has not failed with the longest log: %v", err)
			}
			w.network.Rejoin("h1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withJoinedCluster(t, func(t *testing.T, w *joinedCluster) {
				c1 := w.members["c1"]
				fail(w, c1)
				w.check(w.write())
				if got := w.awaitError("c1: cannot write its Raft log")[0]; got.GetLag() == 0 || got.Problem == "" {
					t.Errorf("got %v, want a lag and a problem", got)
				}
				c1.disk.isFull.Store(false)
				c1.disk.isBroken.Store(false)
				w.awaitHealthy(threeVoters)
			})
		})
	}
}

func TestMembersLeadAgainWhenAMajorityHasSpace(t *testing.T) {
	withJoinedCluster(t, func(t *testing.T, w *joinedCluster) {
		for _, m := range w.members {
			m.disk.isFull.Store(true)
		}
		if err := w.write(); err == nil || !strings.Contains(err.Error(), "no space left") {
			t.Fatalf("got %v, want an error about the full disks", err)
		}
		w.members["c2"].disk.isFull.Store(false)
		w.members["c3"].disk.isFull.Store(false)
		w.check(w.write())
	})
}

func TestMemberIsReplacedAtItsAddress(t *testing.T) {
	withJoinedCluster(t, func(t *testing.T, w *joinedCluster) {
		err := w.call(func(ctx context.Context, client weirv1.ControlClient) error {
			newcomer := &weirv1.Coordinator{Id: "c4", Address: "h3:1", RaftAddress: "h3:2"}
			_, err := client.JoinCluster(ctx, &weirv1.JoinClusterRequest{Coordinator: newcomer, Newcomer: true, Format: 100})
			return err
		})
		if err == nil || !strings.Contains(err.Error(), "c3 still responds") {
			t.Fatalf("joining at the address of a running member: got %v, want a refusal", err)
		}
		w.members["c3"].stop()
		w.start("c4", "h3", "h1")
		w.awaitHealthy("c1 h1:1 voter, c2 h2:1 voter, c4 h3:1 voter")
		w.members["c1"].stop()
		w.check(w.write())
	})
}

// addDuplicate admits c4 at the address of c3 without removing c3, as releases up to 1.1.0 did.
func (w *joinedCluster) addDuplicate() {
	w.members["c3"].stop()
	members := []*weirv1.Coordinator{{Id: "c4", Address: "h3:1", RaftAddress: "h3:2"}}
	w.propose(&weirv1.Entry{Command: &weirv1.Entry_Coordinators{Coordinators: &weirv1.Coordinators{Coordinators: members}}})
	w.start("c4", "h3", "h1")
	w.await("c4 to respond in place of c3", func(cluster *weirv1.ShowClusterResponse) bool {
		c3, c4 := cluster.Coordinators[2], cluster.Coordinators[3]
		return !c3.Silent && c4.Lag != nil && c4.GetLag() == 0
	})
}

func TestMemberThatRaftNeverAddedIsRepaired(t *testing.T) {
	withJoinedCluster(t, func(t *testing.T, w *joinedCluster) {
		w.addDuplicate()
		if got := w.awaitError("'weir coordinator remove c3'")[3]; got.Voter || got.Suffrage != "absent" {
			t.Errorf("got %v, want a member that is absent from Raft's configuration", got)
		}
		w.check(w.remove("c3"))
		w.awaitHealthy("c1 h1:1 voter, c2 h2:1 voter, c4 h3:1 voter")
	})
}

func TestMemberStaysWhileTheQuorumDependsOnIt(t *testing.T) {
	withJoinedCluster(t, func(t *testing.T, w *joinedCluster) {
		w.addDuplicate()
		w.members["c2"].stop()
		w.propose(&weirv1.Entry{Command: &weirv1.Entry_RemoveCoordinator{RemoveCoordinator: "c3"}})
		w.awaitError("c3: removed, but still in Raft's configuration")
		w.check(w.remove("c2"))
		w.awaitHealthy("c1 h1:1 voter, c4 h3:1 voter")
	})
}

func TestMembersMoveTogether(t *testing.T) {
	for name, hosts := range map[string][]string{"new addresses": {"n1", "n2", "n3"}, "swapped addresses": {"h2", "h3", "h1"}} {
		t.Run(name, func(t *testing.T) {
			withJoinedCluster(t, func(t *testing.T, w *joinedCluster) {
				restart := func(joinHosts ...string) {
					w.stopAll()
					for i, host := range hosts {
						w.start(fmt.Sprintf("c%d", i+1), host, joinHosts...)
					}
				}
				restart()
				if err := w.write(); err == nil || !strings.Contains(err.Error(), "restart each with --join") {
					t.Fatalf("got %v, want the advice to pass the new addresses", err)
				}
				if !slices.Contains(hosts, "h1") { // Connections to the old addresses time out.
					defer w.network.StallLinks(func(a, b string) bool { return strings.HasPrefix(a, "h") || strings.HasPrefix(b, "h") })()
				}
				want := fmt.Sprintf("c1 %s:1 voter, c2 %s:1 voter, c3 %s:1 voter", hosts[0], hosts[1], hosts[2])
				restart(hosts...)
				w.awaitHealthy(want)
				restart()
				w.awaitHealthy(want)
			})
		})
	}
}
