package cluster_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/internal/test/soak"
)

const secret = "cluster secret"

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // The clusters allocate much and retain little.
	os.Exit(m.Run())
}

// cluster is a control plane and its network inside one synctest bubble.
type cluster struct {
	t       *testing.T
	network *memnet.Network
	blobs   blob.Store
	peers   []coordinator.Peer
	storage map[string]*coordinator.Storage
	stops   map[string]func()
	exited  map[string]chan struct{} // closed when the coordinator has exited
	logger  *slog.Logger
	lastPID atomic.Int64 // shared by the tasks of all nodes
	nodes   []*launcher
	// onTaskStart, if not nil, is called when a task starts. The function that it returns is called when the task
	// exits.
	onTaskStart func(agent.Launch) (ended func())
	// disturb, if not nil, returns the disturbance of a worker or server that starts.
	disturb func(*weirv1.TaskSpec) disturbance
	// expectsDeadlock is set if the test has planted one. Any other is a bug, even if the job recovers.
	expectsDeadlock bool
}

func newCluster(t *testing.T, size int) *cluster {
	t.Helper()
	blobs, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{
		t: t, network: memnet.New(), blobs: blobs, logger: slog.New(slog.DiscardHandler),
		storage: make(map[string]*coordinator.Storage), stops: make(map[string]func()),
		exited: make(map[string]chan struct{}),
	}
	if os.Getenv("WEIR_TEST_LOG") != "" {
		c.logger = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	for i := range size {
		id := fmt.Sprintf("c%d", i+1)
		c.peers = append(c.peers, coordinator.Peer{ID: id, Address: id + ":1", RaftAddress: id + ":2"})
		c.storage[id] = coordinator.NewMemoryStorage()
	}
	for _, peer := range c.peers {
		c.start(peer)
	}
	t.Cleanup(func() {
		for _, peer := range c.peers {
			c.stop(peer.ID)
		}
		blobs.Close()
	})
	return c
}

func (c *cluster) listen(address string) net.Listener {
	c.t.Helper()
	l, err := c.network.Listen(address)
	if err != nil {
		c.t.Fatal(err)
	}
	return l
}

// start runs one of the cluster's initial coordinators.
func (c *cluster) start(peer coordinator.Peer) {
	c.t.Helper()
	c.launch(peer, coordinator.Config{Peers: c.peers})
}

func (c *cluster) launch(peer coordinator.Peer, cfg coordinator.Config) {
	c.t.Helper()
	cfg.ID, cfg.Token, cfg.Numerics = peer.ID, secret, kernel.Numerics
	host, _, _ := strings.Cut(peer.Address, ":")
	node, err := coordinator.New(cfg, coordinator.Network{
		Listener: c.listen(peer.Address), RaftListener: c.listen(peer.RaftAddress), Dial: c.network.Host(host).Dial,
	}, c.storage[peer.ID], c.blobs, c.logger)
	if err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { // stop waits for this goroutine.
		defer close(done)
		if err := node.Run(ctx); err != nil {
			c.t.Errorf("coordinator %s: %v", peer.ID, err)
		}
	}()
	c.exited[peer.ID] = done
	c.stops[peer.ID] = func() { cancel(); <-done }
}

func (c *cluster) stop(id string) {
	if stop := c.stops[id]; stop != nil {
		delete(c.stops, id)
		stop()
	}
}

func (c *cluster) addresses() []string {
	var addresses []string
	for _, peer := range c.peers {
		addresses = append(addresses, peer.Address)
	}
	return addresses
}

func (c *cluster) client(token string) *control.Client { return c.clientAt("", token) }

// clientAt returns a client that dials from the named host.
func (c *cluster) clientAt(host, token string) *control.Client {
	c.t.Helper()
	client, err := control.New(control.Config{Addresses: c.addresses(), Token: token, Keys: pki.KeyringOf(secret), Dial: c.network.Host(host).Dial})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { client.Close() })
	return client
}

// leader waits for a leader and returns its id.
func (c *cluster) leader() string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	response, err := c.client(secret).Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
	if err != nil {
		c.t.Fatal(err)
	}
	for _, coordinator := range response.Coordinators {
		if coordinator.Leader {
			return coordinator.Id
		}
	}
	c.t.Fatal("no leader")
	return ""
}

// submit starts a run of a spec.
func (c *cluster) submit(client *control.Client, spec string, inputs map[string]string) *weirv1.Run {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	response, err := client.Control().SubmitRun(ctx, &weirv1.SubmitRunRequest{
		RequestId: rand.Text(), SpecName: "test.yaml", Spec: spec, Inputs: inputs,
		Fresh: true, // Bypass the step cache, because tests compare the results of separate runs.
	})
	if err != nil {
		c.t.Fatal(err)
	}
	return response.Run
}

// watch follows a run across leader changes until it ends, and returns its final state. It calls onUpdate, if not nil,
// with every update.
func (c *cluster) watch(client *control.Client, id string, onUpdate func(*weirv1.WatchRunResponse)) *weirv1.Run {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Minute)
	defer cancel()
	last := new(weirv1.Run)
	for ctx.Err() == nil {
		stream, err := client.Control().WatchRun(ctx, &weirv1.WatchRunRequest{Run: id})
		if err != nil {
			c.t.Fatal(err)
		}
		for {
			response, err := stream.Recv()
			if status.Code(err) == codes.Unavailable {
				break
			} else if err != nil {
				c.t.Fatalf("%v\n%s", err, describe(last))
			}
			last = response.Run
			if len(deadlocked(last)) > 0 && !c.expectsDeadlock {
				c.t.Fatalf("the run deadlocked\n%s", describe(last))
			}
			if onUpdate != nil {
				onUpdate(response)
			}
			if response.Run.EndedAt != nil {
				return response.Run
			}
		}
	}
	c.t.Fatalf("the run did not end\n%s", describe(last))
	return nil
}

func describe(run *weirv1.Run) string {
	var text strings.Builder
	fmt.Fprintf(&text, "run %d is %v\n", run.Number, run.State)
	for _, event := range run.Events {
		fmt.Fprintf(&text, "%s %s\n", event.Time.AsTime().Format("15:04:05.000"), event.Message)
	}
	return text.String()
}

func TestClusterElectsALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		response, err := c.client(secret).Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
		if err != nil {
			t.Fatal(err)
		}
		t.Log(response)
	})
}

func TestCommandsRunInOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.startNode("n1")
		client := c.client(secret)
		run := c.submit(client, `
apiVersion: weir/v1
kind: Workflow
name: commands
steps:
  first: {operator: command, with: {command: [output, '{"x": 41}']}}
  second: {operator: command, with: {command: [output, '{"x": ${steps.first.x}}']}}
`, nil)
		run = c.watch(client, run.Id, nil)
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED || run.Steps[1].Outputs["x"] != "41" {
			t.Fatalf("%s\n%v", describe(run), run.Steps)
		}
		t.Log(describe(run))
	})
}

const trainingSpec = `
apiVersion: weir/v1
kind: Workflow
name: training
inputs:
  data: {type: file}
steps:
  split:
    operator: split
    with: {data: "${inputs.data}", label: label}
  train:
    operator: train
    with:
      data: ${steps.split.train}
      optimizer: {name: momentum, rate: 0.05}
      epochs: 3
      workers: 2 # Separate processes, even on one node.
      checkpoint_every: 10
  evaluate:
    operator: evaluate
    with: {data: "${steps.split.test}", model: "${steps.train.model}", importance: false}
`

// withCopies is the training workflow with two copies of each partition, regardless of server placement.
var withCopies = edit.First(trainingSpec, "epochs: 3", "epochs: 3\n      copies: 2")

// digitsInputs returns workflow inputs that point to the data of examples/digits.
func digitsInputs(t *testing.T) map[string]string {
	t.Helper()
	path, err := filepath.Abs("../../examples/digits/digits.csv.gz")
	if err != nil {
		t.Fatal(err)
	}
	return map[string]string{"data": strconv.Quote(path)}
}

// train runs withCopies on three coordinators and two nodes and returns the run. It calls fault, if not nil, once when
// the job has reached training step 12.
func train(t *testing.T, fault func(c *cluster, nodes []*launcher, step *weirv1.Step)) (run *weirv1.Run) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.network.SetLatency(5 * time.Millisecond)
		nodes := []*launcher{c.startNode("n1"), c.startNode("n2")}
		client := c.client(secret)
		c.awaitSchedulable(client, len(nodes))
		run = c.submit(client, withCopies, digitsInputs(t))
		faulted := fault == nil
		run = c.watch(client, run.Id, func(update *weirv1.WatchRunResponse) {
			for _, progress := range update.Progress {
				if !faulted && progress.Version >= 12 {
					faulted = true
					fault(c, nodes, update.Run.Steps[1])
				}
			}
		})
		t.Log(describe(run))
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Fatalf("run failed: %v", run.Failure)
		}
		if !faulted {
			t.Fatal("the job ended before the fault was injected")
		}
	})
	return run
}

// reference caches the result of referenceDigest.
var reference struct {
	sync.Mutex
	digest string
}

// referenceDigest returns the model digest of the training workflow without faults. Only the first call trains.
func referenceDigest(t *testing.T) string {
	t.Helper()
	reference.Lock()
	defer reference.Unlock()
	if reference.digest == "" {
		reference.digest = train(t, nil).Steps[1].Outputs["digest"]
	}
	return reference.digest
}

// trainWithDelayedFault is like train, but calls fault a fixed delay after the step was queued.
func trainWithDelayedFault(t *testing.T, delay time.Duration, fault func(nodes []*launcher)) (run *weirv1.Run) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.network.SetLatency(5 * time.Millisecond)
		nodes := []*launcher{c.startNode("n1"), c.startNode("n2")}
		client := c.client(secret)
		c.awaitSchedulable(client, len(nodes))
		run = c.submit(client, withCopies, digitsInputs(t))
		var once sync.Once
		run = c.watch(client, run.Id, func(update *weirv1.WatchRunResponse) {
			if update.Run.Steps[1].QueuedAt != nil {
				once.Do(func() { time.AfterFunc(delay, func() { fault(nodes) }) })
			}
		})
		if run.State != weirv1.RunState_RUN_STATE_SUCCEEDED {
			t.Fatal(describe(run))
		}
	})
	return run
}

// awaitSchedulable waits until the given number of nodes accept tasks, so that the servers of a job are spread over
// them.
func (c *cluster) awaitSchedulable(client *control.Client, nodes int) {
	c.t.Helper()
	for range 1000 {
		response, err := client.Control().ListNodes(c.t.Context(), &weirv1.ListNodesRequest{})
		isDisconnected := func(n *weirv1.Node) bool { return !n.Connected }
		if err == nil && len(response.Nodes) >= nodes && !slices.ContainsFunc(response.Nodes, isDisconnected) {
			time.Sleep(time.Second) // A new cluster has its agents reconnect once, and does not schedule on them meanwhile.
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	c.t.Fatalf("%d nodes did not join", nodes)
}

// wantNoRollback fails the test if the job rolled back to a checkpoint instead of failing over to another copy.
func wantNoRollback(t *testing.T, run *weirv1.Run) {
	t.Helper()
	if a := run.Steps[1].Assignment; a.GetLineage() != 1 || len(a.GetCopies()) == 0 {
		t.Errorf("lineage %d: the job rolled back to a checkpoint\n%s", a.GetLineage(), describe(run))
	}
}

func killTask(t *testing.T, nodes []*launcher, part string) {
	t.Helper()
	for _, node := range nodes {
		if node.kill(part) {
			return
		}
	}
	t.Fatalf("no task %s to kill", part)
}

// isolateTask cuts a task off from the network without stopping it.
func isolateTask(t *testing.T, nodes []*launcher, part string) {
	t.Helper()
	for _, node := range nodes {
		if node.isolateTask(part) {
			return
		}
	}
	t.Fatalf("no task %s to isolate", part)
}

// No single fault changes the trained model.
func TestSingleFaultDoesNotChangeDigest(t *testing.T) {
	t.Parallel()
	digest := referenceDigest(t)
	for name, fault := range map[string]func(c *cluster, nodes []*launcher, step *weirv1.Step){
		"parameter server killed": func(c *cluster, nodes []*launcher, _ *weirv1.Step) { killTask(c.t, nodes, "/train/1/ps/1/") },
		"worker killed":           func(c *cluster, nodes []*launcher, _ *weirv1.Step) { killTask(c.t, nodes, "/train/1/worker/0/") },
		"parameter server hangs":  func(c *cluster, nodes []*launcher, _ *weirv1.Step) { isolateTask(c.t, nodes, "/train/1/ps/0/") },
		"worker cut off":          func(c *cluster, nodes []*launcher, _ *weirv1.Step) { isolateTask(c.t, nodes, "/train/1/worker/1/") },
		"node cut off":            func(c *cluster, nodes []*launcher, _ *weirv1.Step) { nodes[1].isolate() },
		"leader stopped":          func(c *cluster, _ []*launcher, _ *weirv1.Step) { c.stop(c.leader()) },
		"leader cut off":          func(c *cluster, _ []*launcher, _ *weirv1.Step) { c.network.Isolate(c.leader()) },
	} {
		t.Run(name, func(t *testing.T) {
			run := train(t, fault)
			if got := run.Steps[1].Outputs["digest"]; got != digest {
				t.Errorf("digest is %s, without the fault %s", got, digest)
			}
			wantNoRollback(t, run)
		})
	}
}

// TestTrainingSurvivesAKillAtAnyMoment kills one process per run at increasing delays, from the first connections to
// the last checkpoint.
func TestTrainingSurvivesAKillAtAnyMoment(t *testing.T) {
	t.Parallel()
	digest := referenceDigest(t)
	step := soak.Size(budget.Size(270*time.Millisecond, 90*time.Millisecond), 7*time.Millisecond)
	victims := []string{"ps/0", "worker/0", "ps/1", "worker/1"}
	for i, delay := 0, time.Duration(0); delay < 540*time.Millisecond; i, delay = i+1, delay+step {
		victim := victims[i%len(victims)]
		t.Run(fmt.Sprintf("%s after %v", victim, delay), func(t *testing.T) {
			run := trainWithDelayedFault(t, delay, func(nodes []*launcher) {
				for _, node := range nodes {
					node.kill("/train/1/" + victim + "/")
				}
			})
			if got := run.Steps[1].Outputs["digest"]; got != digest {
				t.Errorf("digest is %s, without the fault %s", got, digest)
			}
			wantNoRollback(t, run)
		})
	}
}
