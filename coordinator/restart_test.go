package coordinator

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
)

// peers is a cluster of three coordinators whose internals a test can inspect.
type peers struct {
	t       *testing.T
	network *memnet.Network
	list    []Peer
	storage map[string]*Storage
	blobs   blob.Store
	running map[string]*Coordinator
	stops   map[string]func()
}

func newPeers(t *testing.T) *peers {
	p := &peers{
		t: t, network: memnet.New(), storage: make(map[string]*Storage),
		running: make(map[string]*Coordinator), stops: make(map[string]func()),
	}
	var err error
	if p.blobs, err = blob.Open(t.Context(), "mem://"); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"a", "b", "c"} {
		p.storage[id] = NewMemoryStorage()
	}
	return p
}

// start runs a coordinator with its API on port and Raft on port+1.
func (p *peers) start(id string, port int) {
	p.t.Helper()
	p.list = nil
	for _, peer := range []string{"a", "b", "c"} {
		p.list = append(p.list, Peer{ID: peer, Address: fmt.Sprintf("%s:%d", peer, port), RaftAddress: fmt.Sprintf("%s:%d", peer, port+1)})
	}
	listen := func(port int) net.Listener {
		l, err := p.network.Listen(fmt.Sprintf("%s:%d", id, port))
		if err != nil {
			p.t.Fatal(err)
		}
		return l
	}
	c, err := New(Config{ID: id, Peers: p.list, Token: "s"},
		Network{Listener: listen(port), RaftListener: listen(port + 1), Dial: p.network.Dial}, p.storage[id], p.blobs, nil)
	if err != nil {
		p.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := c.Run(ctx); err != nil {
			p.t.Errorf("coordinator %s: %v", id, err)
		}
	})
	p.running[id] = c
	p.stops[id] = func() { cancel(); running.Wait() }
}

func (p *peers) stopAll() {
	for _, stop := range p.stops {
		stop()
	}
}

// submit submits a run, and returns it and the current leader.
func (p *peers) submit(ctx context.Context) (*weirv1.Run, *Coordinator) {
	p.t.Helper()
	var addresses []string
	for _, peer := range p.list {
		addresses = append(addresses, peer.Address)
	}
	client, err := control.New(control.Config{Addresses: addresses, Token: "s", Dial: p.network.Dial})
	if err != nil {
		p.t.Fatal(err)
	}
	defer client.Close()
	response, err := client.Control().SubmitRun(ctx, &weirv1.SubmitRunRequest{
		Spec: "{apiVersion: weir/v1, kind: Workflow, name: x, steps: {a: {operator: command, with: {command: [x]}}}}",
	})
	if err != nil {
		p.t.Fatal(err)
	}
	for _, c := range p.running {
		if c.currentTerm() != nil {
			return response.Run, c
		}
	}
	p.t.Fatal("no coordinator is the leader")
	return nil, nil
}

// awaitRun waits until a coordinator's state contains a run.
func awaitRun(ctx context.Context, c *Coordinator, id string) error {
	for {
		var err error
		changed := c.store.Watch(fsm.TopicAll, func(m *state.Machine) { _, err = m.FindRun(id) })
		if err == nil {
			return nil
		}
		wait.Until(ctx, changed, time.Time{})
		if ctx.Err() != nil {
			return err
		}
	}
}

func TestCoordinatorThatMissedTheLogGetsASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		p := newPeers(t)
		defer p.stopAll()
		for id := range p.storage {
			p.start(id, 1)
		}
		_, leader := p.submit(ctx)
		lagging := "a"
		if leader.cfg.ID == lagging {
			lagging = "b"
		}
		p.stops[lagging]()
		run, leader := p.submit(ctx)
		keepNothing := leader.node.Raft().ReloadableConfig()
		keepNothing.TrailingLogs = 0
		if err := leader.node.Raft().ReloadConfig(keepNothing); err != nil {
			t.Fatal(err)
		}
		if err := leader.node.Raft().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		p.start(lagging, 1)
		if err := awaitRun(ctx, p.running[lagging], run.Id); err != nil {
			t.Fatal(err)
		}
		if snapshots, err := p.storage[lagging].Snapshots.List(); err != nil || len(snapshots) == 0 {
			t.Errorf("the follower caught up without a snapshot: %v, %v", snapshots, err)
		}
	})
}

func TestClusterMovesToOtherAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		p := newPeers(t)
		for id := range p.storage {
			p.start(id, 1)
		}
		before, _ := p.submit(ctx)
		p.stopAll()
		for id := range p.storage {
			p.start(id, 100)
		}
		defer p.stopAll()
		after, leader := p.submit(ctx)
		if err := awaitRun(ctx, leader, before.Id); err != nil || after.Number != before.Number+1 {
			t.Errorf("run %d after %d, %v", after.Number, before.Number, err)
		}
	})
}
