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
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/consensus"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// disk is storage that can hang and be full.
type disk struct {
	*raft.InmemStore
	turn chan error   // holds what the next write gets; nothing while the disk hangs
	room atomic.Int64 // bytes that still fit; 0 for any number
}

func (d *disk) tryRoom(bytes int64) error {
	if room := d.room.Load(); room > 0 && bytes > room {
		return syscall.ENOSPC
	}
	return nil
}

func newDisk() *disk {
	d := &disk{InmemStore: raft.NewInmemStore(), turn: make(chan error, 1)}
	d.turn <- nil
	return d
}

func (d *disk) write() error {
	err := <-d.turn
	d.turn <- err
	return err
}

func (d *disk) hang() { <-d.turn }

func (d *disk) recover() { d.turn <- nil }

func (d *disk) fill(err error) {
	<-d.turn
	d.turn <- err
}

func (d *disk) StoreLogs(logs []*raft.Log) error {
	for _, log := range logs {
		if err := d.tryRoom(int64(len(log.Data))); err != nil {
			return err
		}
	}
	if err := d.write(); err != nil {
		return err
	}
	return d.InmemStore.StoreLogs(logs)
}

func (d *disk) SetUint64(key []byte, value uint64) error {
	if err := d.write(); err != nil {
		return err
	}
	return d.InmemStore.SetUint64(key, value)
}

// ward is a cluster with disks that fail.
type ward struct {
	t       *testing.T
	network *memnet.Network
	disks   map[string]*disk
	series  []*prometheus.Registry // of the coordinators
	ends    map[string]chan error
	client  *control.Client
}

func newWard(t *testing.T, size int) (w *ward, closeAll func()) {
	w = &ward{t: t, network: memnet.New(), disks: make(map[string]*disk), ends: make(map[string]chan error)}
	var peers []Peer
	var addresses []string
	for i := range size {
		id := fmt.Sprintf("c%d", i+1)
		peers = append(peers, Peer{ID: id, Address: id + ":1", RaftAddress: id + ":2"})
		addresses = append(addresses, id+":1")
	}
	ctx, cancel := context.WithCancel(context.Background())
	for _, peer := range peers {
		d := newDisk()
		listener, err := w.network.Listen(peer.Address)
		raftListener, raftErr := w.network.Listen(peer.RaftAddress)
		if err := errors.Join(err, raftErr); err != nil {
			t.Fatal(err)
		}
		registry := prometheus.NewRegistry()
		w.series = append(w.series, registry)
		c, err := New(Config{ID: peer.ID, Peers: peers, Token: "s", Profile: "lan", Registry: registry},
			Network{Listener: listener, RaftListener: raftListener, Dial: w.network.Host(peer.ID).Dial},
			&Storage{Logs: d, Stable: d, Snapshots: raft.NewInmemSnapshotStore(), Canary: d.write, TryRoom: d.tryRoom}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		end := make(chan error, 1)
		w.disks[peer.ID], w.ends[peer.ID] = d, end
		go func() { // closeAll waits for it
			end <- c.Run(ctx)
			w.network.Isolate(peer.ID) // its process has ended
		}()
	}
	var err error
	if w.client, err = control.New(control.Config{Addresses: addresses, Token: "s", Dial: w.network.Dial}); err != nil {
		t.Fatal(err)
	}
	return w, func() {
		w.client.Close()
		cancel()
		for _, end := range w.ends {
			<-end
		}
		<-time.After(time.Minute) // in which ends what Run has left behind on a hung disk
	}
}

// unwritable counts the coordinators whose series say that they cannot write.
func (w *ward) unwritable() (n int) {
	w.t.Helper()
	for _, registry := range w.series {
		families, err := registry.Gather()
		if err != nil {
			w.t.Fatal(err)
		}
		i := slices.IndexFunc(families, func(f *dto.MetricFamily) bool { return f.GetName() == "weir_coordinator_log_writable" })
		if i < 0 {
			w.t.Fatal("there is no weir_coordinator_log_writable")
		}
		if families[i].GetMetric()[0].GetGauge().GetValue() == 0 {
			n++
		}
	}
	return n
}

func (w *ward) leader() string {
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
	w.t.Fatal("nobody leads")
	return ""
}

func (w *ward) submit(patience time.Duration) error { return w.submitCommand("x", patience) }

func (w *ward) submitCommand(command string, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	_, err := w.client.Control().SubmitRun(ctx, &weirv1.SubmitRunRequest{
		Spec: "{apiVersion: weir/v1, kind: Workflow, name: x, steps: {a: {operator: command, with: {command: [" + command + "]}}}}",
	})
	return err
}

func TestLeaderWithAHungDiskIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, closeAll := newWard(t, 3)
		defer closeAll()
		leader := w.leader()
		<-time.After(10 * time.Second) // in which it comes to know its disk
		w.disks[leader].hang()
		began := time.Now()
		if err := w.submit(time.Minute); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("the next leader wrote after %v", took)
		}
		err := <-w.ends[leader]
		if !errors.Is(err, consensus.ErrDiskHangs) {
			t.Errorf("the leader ended with %v", err)
		}
		w.disks[leader].recover()
		w.ends[leader] <- nil // for closeAll
	})
}

func TestFullDisksRecover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, closeAll := newWard(t, 3)
		defer closeAll()
		// One full disk is in nobody's way.
		leader := w.leader()
		w.disks[leader].fill(syscall.ENOSPC)
		if err := w.submit(10 * time.Second); err != nil {
			t.Errorf("with one full disk: %v", err)
		}
		for _, d := range w.disks {
			d.fill(syscall.ENOSPC)
		}
		if err := w.submit(10 * time.Second); err == nil {
			t.Error("a run was accepted that nobody could write down")
		}
		if n := w.unwritable(); n == 0 {
			t.Error("no series says that disks are full")
		}
		for _, d := range w.disks {
			d.fill(nil)
		}
		if err := w.submit(10 * time.Second); err != nil {
			t.Errorf("with space again: %v", err)
		}
		<-time.After(time.Minute)
		if n := w.unwritable(); n > 0 {
			t.Errorf("with space again %d coordinators say that they cannot write", n)
		}
	})
}

// A coordinator that is alone would be elected again and again as long as small entries fit, and nobody would learn why nothing gets on.
func TestADiskWithRoomForLittleIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, closeAll := newWard(t, 1)
		defer closeAll()
		w.leader()
		w.disks["c1"].room.Store(2000)
		if err := w.submitCommand(strings.Repeat("x", 3000), time.Second); err == nil {
			t.Error("a run was accepted that nobody could write down")
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, err := w.client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{}); err == nil || !strings.Contains(err.Error(), "cannot write its Raft log: no space left on device") {
			t.Errorf("who asks for the leader hears: %v", err)
		}
		w.disks["c1"].room.Store(0)
		if err := w.submit(10 * time.Second); err != nil {
			t.Errorf("with space again: %v", err)
		}
	})
}
