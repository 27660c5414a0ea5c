package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/state"
)

// withOldCluster runs a test on virtual time, with three stopped coordinators whose logs have this format. Their committed
// entries list the members and the connected node "old". tails has the names of further nodes that have joined, by coordinator.
func withOldCluster(t *testing.T, format uint32, tails map[string][]string, test func(t *testing.T, f *rolesFixture)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		f := &rolesFixture{peers: newPeers(t), ctx: ctx}
		defer f.stopAll()
		var servers raft.Configuration
		members := new(weirv1.Coordinators)
		for _, id := range []string{"a", "b", "c"} {
			servers.Servers = append(servers.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id + ":2")})
			members.Coordinators = append(members.Coordinators, &weirv1.Coordinator{Id: id, Address: id + ":1", RaftAddress: id + ":2", Voter: true})
		}
		for id, storage := range f.storage {
			cfg := raft.DefaultConfig()
			cfg.LocalID = raft.ServerID(id)
			f.check(nil, raft.BootstrapCluster(cfg, storage.Logs, storage.Stable, storage.Snapshots, nil, servers))
			entries := []*weirv1.Entry{{Command: &weirv1.Entry_Coordinators{Coordinators: members}}}
			for _, name := range append([]string{"old"}, tails[id]...) {
				node := &weirv1.Node{Name: name, Edition: uint32(edition.Released - 1), Capacity: &weirv1.Resources{CpuMillis: 1000}}
				entries = append(entries, &weirv1.Entry{Command: &weirv1.Entry_NodeJoined{NodeJoined: node}})
			}
			for i, entry := range entries {
				entry.Format, entry.Time = format, timestamppb.Now()
				data, err := proto.Marshal(entry)
				f.check(nil, errors.Join(err, storage.Logs.StoreLog(&raft.Log{Index: uint64(i + 2), Term: 1, Data: data})))
			}
		}
		f.root = f.dial("s", "operations")
		test(t, f)
	})
}

// snapshotFormat returns the format of a coordinator's newest snapshot, or 0 if it has none.
func (f *rolesFixture) snapshotFormat(id string) uint32 {
	list, err := f.storage[id].Snapshots.List()
	f.check(nil, err)
	if len(list) == 0 {
		return 0
	}
	_, content, err := f.storage[id].Snapshots.Open(list[0].ID)
	f.check(nil, err)
	m := state.New()
	f.check(nil, m.Restore(content))
	return m.Format()
}

// Only a has the entry "unconfirmed". A majority has "confirmed", so the old leader may have acknowledged it.
func TestStoppedClusterIsConverted(t *testing.T) {
	tails := map[string][]string{"a": {"confirmed", "unconfirmed"}, "b": {"confirmed"}}
	for _, format := range []uint32{1, 5, state.OldestFormat - 1, state.OldestFormat} {
		for _, order := range []string{"abc", "acb", "bca"} {
			t.Run(fmt.Sprint(format, order), func(t *testing.T) {
				withOldCluster(t, format, tails, func(t *testing.T, f *rolesFixture) {
					f.start(order[:1], 1)
					f.start(order[1:2], 1)
					run, leader := f.submit(f.ctx)
					if saved := f.snapshotFormat(leader.cfg.ID); saved != state.OldestFormat || run.LogFormat != saved || run.Edition != uint32(edition.Newest) {
						t.Errorf("the snapshot has format %d, and the first run format %d and edition %d", saved, run.LogFormat, run.Edition)
					}
					f.start(order[2:], 1)
					time.Sleep(time.Minute)
					synctest.Wait()
					var states []string
					for id, c := range f.running {
						c.store.View(func(m *state.Machine) {
							encoded, err := m.Snapshot()
							states = append(states, string(encoded))
							if err != nil || m.Node("confirmed") == nil {
								t.Errorf("coordinator %s has the nodes %v: %v", id, m.Nodes(), err)
							}
						})
						if saved := f.snapshotFormat(id); saved != state.Format {
							t.Errorf("coordinator %s has a snapshot of format %d", id, saved)
						}
					}
					if len(slices.Compact(states)) != 1 {
						t.Error("the coordinators have different states")
					}
				})
			})
		}
	}
}

// fullSnapshots is a snapshot store on a full disk.
type fullSnapshots struct{ raft.SnapshotStore }

func (fullSnapshots) Create(raft.SnapshotVersion, uint64, uint64, raft.Configuration, uint64, raft.Transport) (raft.SnapshotSink, error) {
	return nil, io.ErrShortWrite
}

func TestConversionResumesAfterAStopBeforeItsSnapshot(t *testing.T) {
	withOldCluster(t, 5, nil, func(t *testing.T, f *rolesFixture) {
		for id, storage := range f.storage {
			storage.Snapshots = fullSnapshots{storage.Snapshots}
			f.start(id, 1)
		}
		time.Sleep(time.Minute)
		for id, c := range f.running {
			if c.store.Format() < state.OldestFormat || c.currentTerm() != nil {
				t.Errorf("coordinator %s has format %d, and serves without a snapshot: %t", id, c.store.Format(), c.currentTerm() != nil)
			}
		}
		f.stopAll()
		for id, storage := range f.storage {
			storage.Snapshots = storage.Snapshots.(fullSnapshots).SnapshotStore
			f.start(id, 1)
		}
		if _, leader := f.submit(f.ctx); f.snapshotFormat(leader.cfg.ID) < state.OldestFormat {
			t.Error("the leader serves without a snapshot")
		}
	})
}

func checkOldReleaseRefused(t *testing.T, peer string, err error) {
	t.Helper()
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), (&control.OldReleaseError{Peer: peer}).Error()) {
		t.Errorf("%s: got %v, want the advice to stop and upgrade", peer, err)
	}
}

func TestConversionWaitsUntilOldCoordinatorsAreStopped(t *testing.T) {
	withOldCluster(t, state.OldestFormat-1, map[string][]string{"a": {"newer"}, "b": {"newer"}}, func(t *testing.T, f *rolesFixture) {
		f.start("c", 1) // Its log is too short for it to lead.
		synctest.Wait()
		f.running["c"].health.SetServingStatus(control.FormatService(state.OldestFormat), healthv1.HealthCheckResponse_NOT_SERVING)
		f.start("a", 1)
		f.start("b", 1)
		_, err := f.root.ListNodes(f.ctx, &weirv1.ListNodesRequest{})
		checkOldReleaseRefused(t, "coordinator c", err)
		if format := f.running["a"].store.Format(); format >= state.OldestFormat {
			t.Errorf("format %d is in force", format)
		}
		f.stops["c"]()
		time.Sleep(time.Minute)
		f.check(f.root.ListNodes(f.ctx, &weirv1.ListNodesRequest{}))
	})
}

func TestPeersOfOldReleasesAreRefused(t *testing.T) {
	withRoles(t, func(t *testing.T, f *rolesFixture) {
		_, err := f.root.JoinCluster(f.ctx, &weirv1.JoinClusterRequest{
			Newcomer: true, Format: state.OldestFormat - 1, Coordinator: &weirv1.Coordinator{Id: "d", Address: "d:1", RaftAddress: "d:2"},
		})
		checkOldReleaseRefused(t, "coordinator d", err)

		agent, err := control.New(control.Config{Addresses: []string{"a:1", "b:1", "c:1"}, Token: NodeToken("s"), Keys: pki.KeyringOf("s"), Dial: f.network.Dial})
		f.check(nil, err)
		defer agent.Close()
		register := func(e edition.Edition) error {
			stream, err := agent.Node(f.ctx)
			f.check(nil, err)
			node := &weirv1.Node{Name: "n", Edition: uint32(e), Capacity: &weirv1.Resources{CpuMillis: 1000}}
			f.check(nil, stream.Send(&weirv1.NodeReport{Report: &weirv1.NodeReport_Hello{Hello: &weirv1.NodeHello{Node: node}}}))
			_, err = stream.Recv()
			return err
		}
		checkOldReleaseRefused(t, "node n", register(edition.Released-1))
		f.check(nil, register(edition.Released))
	})
}
