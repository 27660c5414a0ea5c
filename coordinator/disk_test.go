package coordinator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// faultyDisk is Raft storage that can hang or run out of space.
type faultyDisk struct {
	*raft.InmemStore
	result    chan error   // holds the result of the next write; empty while the disk hangs
	freeBytes atomic.Int64 // free bytes; 0 for unlimited
}

func (d *faultyDisk) checkSpace(bytes int64) error {
	if free := d.freeBytes.Load(); free > 0 && bytes > free {
		return syscall.ENOSPC
	}
	return nil
}

func newFaultyDisk() *faultyDisk {
	d := &faultyDisk{InmemStore: raft.NewInmemStore(), result: make(chan error, 1)}
	d.result <- nil
	return d
}

func (d *faultyDisk) write() error {
	err := <-d.result
	d.result <- err
	return err
}

func (d *faultyDisk) hang() { <-d.result }

func (d *faultyDisk) recover() { d.result <- nil }

func (d *faultyDisk) failWith(err error) {
	<-d.result
	d.result <- err
}

func (d *faultyDisk) StoreLogs(logs []*raft.Log) error {
	for _, log := range logs {
		if err := d.checkSpace(int64(len(log.Data))); err != nil {
			return err
		}
	}
	if err := d.write(); err != nil {
		return err
	}
	return d.InmemStore.StoreLogs(logs)
}

func (d *faultyDisk) SetUint64(key []byte, value uint64) error {
	if err := d.write(); err != nil {
		return err
	}
	return d.InmemStore.SetUint64(key, value)
}

// diskCluster is a cluster whose coordinators run on faulty disks.
type diskCluster struct {
	t          *testing.T
	network    *memnet.Network
	disks      map[string]*faultyDisk
	registries []*prometheus.Registry // one per coordinator
	exits      map[string]chan error
	client     *control.Client
}

func newDiskCluster(t *testing.T, size int) (w *diskCluster, closeAll func()) {
	w = &diskCluster{t: t, network: memnet.New(), disks: make(map[string]*faultyDisk), exits: make(map[string]chan error)}
	var peers []Peer
	var addresses []string
	for i := range size {
		id := fmt.Sprintf("c%d", i+1)
		peers = append(peers, Peer{ID: id, Address: id + ":1", RaftAddress: id + ":2"})
		addresses = append(addresses, id+":1")
	}
	ctx, cancel := context.WithCancel(context.Background())
	for _, peer := range peers {
		d := newFaultyDisk()
		listener, err := w.network.Listen(peer.Address)
		raftListener, raftErr := w.network.Listen(peer.RaftAddress)
		if err := errors.Join(err, raftErr); err != nil {
			t.Fatal(err)
		}
		registry := prometheus.NewRegistry()
		w.registries = append(w.registries, registry)
		c, err := New(Config{ID: peer.ID, Peers: peers, Token: "s", Profile: "lan", Registry: registry},
			Network{Listener: listener, RaftListener: raftListener, Dial: w.network.Host(peer.ID).Dial},
			&Storage{Logs: d, Stable: d, Snapshots: raft.NewInmemSnapshotStore(), Canary: d.write, TryRoom: d.checkSpace}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		end := make(chan error, 1)
		w.disks[peer.ID], w.exits[peer.ID] = d, end
		go func() { // closeAll waits for it
			end <- c.Run(ctx)
			w.network.Isolate(peer.ID) // simulates the process exiting
		}()
	}
	var err error
	if w.client, err = control.New(control.Config{Addresses: addresses, Token: "s", Dial: w.network.Dial}); err != nil {
		t.Fatal(err)
	}
	return w, func() {
		w.client.Close()
		cancel()
		for _, end := range w.exits {
			<-end
		}
		<-time.After(time.Minute) // lets goroutines that were blocked on a hung disk exit
	}
}

// countUnwritable counts the coordinators whose metrics report an unwritable log.
func (w *diskCluster) countUnwritable() (n int) {
	w.t.Helper()
	for _, registry := range w.registries {
		families, err := registry.Gather()
		if err != nil {
			w.t.Fatal(err)
		}
		i := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == "weir_coordinator_log_writable" })
		if i < 0 {
			w.t.Fatal("the metric weir_coordinator_log_writable is missing")
		}
		if families[i].GetMetric()[0].GetGauge().GetValue() == 0 {
			n++
		}
	}
	return n
}

func (w *diskCluster) leader() string {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	cluster, err := w.client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
	if err != nil {
		w.t.Fatal(err)
	}
	for _, c := range cluster.Coordinators {
		if c.Leader {
			return c.Id
		}
	}
	w.t.Fatal("no coordinator is the leader")
	return ""
}

func (w *diskCluster) submit(timeout time.Duration) error { return w.submitCommand("x", timeout) }

func (w *diskCluster) submitCommand(command string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), timeout)
	defer cancel()
	_, err := w.client.Control().SubmitRun(ctx, &weirv1.SubmitRunRequest{
		Spec: "{apiVersion: weir/v1, kind: Workflow, name: x, steps: {a: {operator: command, with: {command: [" + command + "]}}}}",
	})
	return err
}

func TestLeaderWithAHungDiskIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, closeAll := newDiskCluster(t, 3)
		defer closeAll()
		leader := w.leader()
		<-time.After(10 * time.Second) // lets the watchdog sample the write latency
		w.disks[leader].hang()
		start := time.Now()
		if err := w.submit(time.Minute); err != nil {
			t.Fatal(err)
		}
		if elapsed := time.Since(start); elapsed > time.Second {
			t.Errorf("the next leader committed after %v, want at most 1s", elapsed)
		}
		err := <-w.exits[leader]
		if !errors.Is(err, consensus.ErrDiskHangs) {
			t.Errorf("the leader exited with %v, want ErrDiskHangs", err)
		}
		w.disks[leader].recover()
		w.exits[leader] <- nil // for closeAll
	})
}

// The follower still responds to heartbeats, but can neither take over nor learn of the next leader.
func TestFollowerWithAHungDiskDoesNotDelayFailover(t *testing.T) {
	for index := range 4 {
		synctest.Test(t, func(t *testing.T) {
			w, closeAll := newDiskCluster(t, 5)
			defer closeAll()
			leader := w.leader()
			followers := slices.DeleteFunc(slices.Sorted(maps.Keys(w.disks)), func(id string) bool { return id == leader })
			<-time.After(10 * time.Second) // lets the watchdog sample the write latency
			for _, id := range []string{followers[index], leader} {
				w.disks[id].hang()
				defer w.disks[id].recover()
				if err := w.submit(3 * time.Second); err != nil {
					t.Errorf("with the leader %s and the follower %s, after the disk of %s hung: %v", leader, followers[index], id, err)
				}
			}
		})
	}
}

// A restart after every stall would soon cost the quorum, because supervisors delay repeated restarts.
func TestCoordinatorsOutlastShortDiskStalls(t *testing.T) {
	for name, isShared := range map[string]bool{"the leader's disk": false, "all disks": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, closeAll := newDiskCluster(t, 3)
				defer closeAll()
				for round := range 4 {
					leader := w.leader()
					<-time.After(10 * time.Second) // lets the watchdog sample the write latency
					for id, d := range w.disks {
						if isShared || id == leader {
							d.hang()
							time.AfterFunc(2*time.Second, d.recover)
						}
					}
					if err := w.submit(10 * time.Second); err != nil {
						t.Fatalf("stall %d: %v", round, err)
					}
					<-time.After(10 * time.Second)
					for id, exit := range w.exits {
						if len(exit) > 0 {
							t.Fatalf("%s exited after stall %d", id, round)
						}
					}
				}
			})
		})
	}
}

func TestReadsDoNotWaitForTheDisksOfFollowers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, closeAll := newDiskCluster(t, 3)
		defer closeAll()
		leader := w.leader()
		<-time.After(10 * time.Second) // lets both followers enter the term
		for id, d := range w.disks {
			if id != leader {
				d.hang()
				defer d.recover()
			}
		}
		if err := w.submit(3 * time.Second); err == nil {
			t.Error("a run was accepted although no follower has stored it")
		}
		if got := w.leader(); got != leader {
			t.Errorf("the leader is %s, want %s", got, leader)
		}
	})
}

func TestFullDisksRecover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, closeAll := newDiskCluster(t, 3)
		defer closeAll()
		// One full disk does not block the cluster.
		leader := w.leader()
		w.disks[leader].failWith(syscall.ENOSPC)
		if err := w.submit(10 * time.Second); err != nil {
			t.Errorf("with one full disk: %v", err)
		}
		for _, d := range w.disks {
			d.failWith(syscall.ENOSPC)
		}
		if err := w.submit(10 * time.Second); err == nil {
			t.Error("a run was accepted although all disks are full")
		}
		if n := w.countUnwritable(); n == 0 {
			t.Error("no metric reports a full disk")
		}
		for _, d := range w.disks {
			d.failWith(nil)
		}
		if err := w.submit(10 * time.Second); err != nil {
			t.Errorf("after freeing space: %v", err)
		}
		<-time.After(time.Minute)
		if n := w.countUnwritable(); n > 0 {
			t.Errorf("after freeing space, %d coordinators report an unwritable log", n)
		}
	})
}

// If small entries were still accepted, a single coordinator would be reelected endlessly and never report the full
// disk.
func TestNearlyFullDiskIsReportedAsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, closeAll := newDiskCluster(t, 1)
		defer closeAll()
		w.leader()
		w.disks["c1"].freeBytes.Store(2000)
		if err := w.submitCommand(strings.Repeat("x", 3000), time.Second); err == nil {
			t.Error("a run was accepted although it does not fit on the disk")
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, err := w.client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{}); err == nil || !strings.Contains(err.Error(), "cannot write its Raft log: no space left on device") {
			t.Errorf("GetCluster: got %v, want an error about the full disk", err)
		}
		w.disks["c1"].freeBytes.Store(0)
		if err := w.submit(10 * time.Second); err != nil {
			t.Errorf("after freeing space: %v", err)
		}
	})
}
