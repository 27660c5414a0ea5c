package worker_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/test/memnet"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/paramserver"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
)

const trainingName = "01TEST/train"

// trainConfig returns a small job on a generated file: 4 replicas, 6 partitions and 40 versions.
func trainConfig(t *testing.T) workflow.TrainConfig {
	t.Helper()
	var text strings.Builder
	text.WriteString("a,b,c,d,e,f,class\n")
	for i := range 120 {
		fmt.Fprintf(&text, "%d,%d,%d,%d,%d,%d,%s\n", i%5, i%7, i*i%11, i%3*i%13, i%2, i, []string{"x", "y", "z"}[(i%5+i%7)%3])
	}
	path := filepath.Join(t.TempDir(), "data.csv")
	if err := os.WriteFile(path, []byte(text.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	data, _, err := dataloader.Describe(t.Context(), worker.OpenFile, dataloader.Description{Edition: edition.Newest, Files: []dataloader.File{{Path: path}}, Label: "class", Holdout: 0.2, Seed: 1})
	if err != nil {
		t.Fatal(err)
	}
	return workflow.TrainConfig{
		Data: data, Model: model.Spec{Layers: []model.Layer{{Type: "dense", Units: 9, Activation: "tanh"}}},
		Optimizer: optim.Spec{Name: "momentum", Rate: 0.05, Momentum: 0.9},
		Replicas:  4, Partitions: 6, Batch: 5, Epochs: 8, CheckpointEvery: 7, VerifyVersions: true,
	}
}

// gang runs the tasks of a training job in this process, with a minimal fake coordinator.
type gang struct {
	t       *testing.T
	network *memnet.Network
	store   blob.Store
	spec    *weirv1.TaskSpec
	config  workflow.TrainConfig
	name    string // "<run>/<step>"
	outputs chan map[string]string
	failure chan *weirv1.TaskFailure
	// dial opens the connections of tasks.
	dial func(ctx context.Context, address string) (net.Conn, error)
	// node is the node of all workers; if it is empty, they use no relay.
	node string
	// workerResources may be nil.
	workerResources *weirv1.Resources
	// dialAs, if set, returns the dial function of a task.
	dialAs func(taskID string) func(ctx context.Context, address string) (net.Conn, error)
	// faults has the faults of workers, by task.
	faults map[string]*fault.Plan

	mu       sync.Mutex                      // guards the fields below
	onReport func(report *weirv1.TaskReport) // called for every delivered report before it is recorded
	// onProgress, if not nil, is like onReport for progress reports.
	onProgress     func(*weirv1.TaskReport)
	workers        []*task
	servers        []*task
	assignment     *weirv1.Assignment
	checkpoint     *weirv1.Checkpoint
	parts          map[[2]uint64]map[uint32]checkpoint.Part // by lineage and version, then by partition
	digests        map[[2]uint64]string
	progress       *weirv1.Progress
	progressFences []uint64 // fences of all progress reports
	manifest       string   // of the last version's checkpoint
	finished       bool     // the outputs were delivered
	modelOutput    string   // the output "model"
	allOutputs     map[string]string

	numActive    int // workers that have replicas
	incarnations int // number of replaced tasks
}

// task is one process of the gang. It implements its own Session.
type task struct {
	gang    *gang
	id      string
	address string
	orders  chan *weirv1.TaskOrder
	cancel  context.CancelFunc
	result  chan error
}

func newGang(t *testing.T, config workflow.TrainConfig) *gang {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	encoded, err := json.Marshal(config)
	if err != nil {
		t.Fatal(err)
	}
	network := memnet.New()
	return &gang{
		t: t, name: trainingName, network: network, dial: network.Dial, store: store, config: config,
		spec:    &weirv1.TaskSpec{Operator: "train", Config: string(encoded), Seed: 11, Numerics: kernel.Numerics},
		outputs: make(chan map[string]string, 1), failure: make(chan *weirv1.TaskFailure, 16),
		onReport: func(*weirv1.TaskReport) {},
		parts:    make(map[[2]uint64]map[uint32]checkpoint.Part), digests: make(map[[2]uint64]string),
	}
}

// start runs a new incarnation of a task. g.mu is held.
func (g *gang) start(role string, index, incarnation int) *task {
	ctx, cancel := context.WithCancel(context.Background())
	tk := &task{
		gang: g, id: fmt.Sprintf("%s/1/%s/%d/%d", g.name, role, index, incarnation),
		orders: make(chan *weirv1.TaskOrder, 1000), cancel: cancel, result: make(chan error, 1),
	}
	logger := slog.New(slog.DiscardHandler)
	spec := proto.CloneOf(g.spec)
	spec.TaskId = tk.id
	if role == "worker" && g.workerResources != nil {
		spec.Resources = g.workerResources
	}
	tk.order(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Spec{Spec: spec}})
	dial := g.dial
	if g.dialAs != nil {
		dial = g.dialAs(tk.id)
	}
	if role == "worker" {
		go func() {
			tk.result <- worker.Run(ctx, worker.Config{TaskID: tk.id, Store: g.store, Dial: dial, Logger: logger, Faults: g.faults[tk.id]}, tk)
		}()
		return tk
	}
	listener, err := g.network.Listen(fmt.Sprintf("ps%d:0", index))
	if err != nil {
		g.t.Error(err)
	}
	tk.address = listener.Addr().String()
	go func() {
		tk.result <- paramserver.Run(ctx, paramserver.Config{Listener: listener, Store: g.store, TaskID: tk.id, Dial: dial, Logger: logger}, tk)
	}()
	return tk
}

func (g *gang) tasks() []*task { return slices.Concat(g.workers, g.servers) }

// kill stops a task without notifying anyone, like a node failure.
func (tk *task) kill() {
	tk.cancel()
	<-tk.result
}

// assign distributes replicas and partitions over the current tasks. g.mu is held.
func (g *gang) assign(lineage uint32) {
	a := &weirv1.Assignment{
		Training: g.name, Fence: &weirv1.Fence{Index: g.assignment.GetFence().GetIndex() + 3}, Lineage: lineage,
		Replicas: uint32(g.config.Replicas), Partitions: uint32(g.config.Partitions), Secret: []byte("secret"),
		Restore: g.assignment.GetRestore(),
	}
	if lineage != g.assignment.GetLineage() {
		a.Restore = g.checkpoint
	}
	spread := func(tasks []*task, count int) (members []*weirv1.Member) {
		for i, tk := range tasks {
			m := &weirv1.Member{TaskId: tk.id, Address: tk.address, Node: g.node}
			for index := count * i / len(tasks); index < count*(i+1)/len(tasks); index++ {
				m.Indices = append(m.Indices, uint32(index))
			}
			members = append(members, m)
		}
		return members
	}
	a.Workers, a.Servers = spread(g.workers[:g.numActive], g.config.Replicas*max(g.config.ModelParallel.Shards, 1)), spread(g.servers, g.config.Partitions)
	g.assignment = a
	g.broadcast(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Assignment{Assignment: a}})
}

func (g *gang) broadcast(order *weirv1.TaskOrder) {
	for _, tk := range g.tasks() {
		tk.order(order)
	}
}

func (tk *task) order(order *weirv1.TaskOrder) { tk.orders <- proto.CloneOf(order) }

// begin starts the tasks and sends their first assignment.
func (g *gang) begin(workers, servers int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := range workers {
		g.workers = append(g.workers, g.start("worker", i, 1))
	}
	for i := range servers {
		g.servers = append(g.servers, g.start("ps", i, 1))
	}
	g.numActive = workers
	g.assign(0)
}

// reassign distributes all replicas over the given number of workers; the others get none.
func (g *gang) reassign(workers int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.numActive = workers
	g.assign(g.assignment.GetLineage())
}

// replaceWorker kills a worker and starts a replacement in the same lineage.
func (g *gang) replaceWorker(index int) {
	g.replace(g.workers, "worker", index, func() { g.assign(g.assignment.GetLineage()) })
}

// loseWorker kills a worker and reassigns its replicas to the others.
func (g *gang) loseWorker(index int) {
	g.workers[index].kill()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.workers = slices.Delete(g.workers, index, index+1)
	g.numActive--
	g.assign(g.assignment.GetLineage())
}

// addWorker starts a worker and moves some replicas to it.
func (g *gang) addWorker() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.incarnations++
	tk := g.start("worker", len(g.workers), 1+g.incarnations)
	if g.checkpoint != nil {
		tk.order(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Checkpoint{Checkpoint: g.checkpoint}})
	}
	g.workers = append(g.workers, tk)
	g.numActive++
	g.assign(g.assignment.GetLineage())
}

// replaceServer kills and replaces a server, which rolls all partitions back to the last checkpoint.
func (g *gang) replaceServer(index int) {
	g.replace(g.servers, "ps", index, func() { g.assign(g.assignment.GetLineage() + 1) })
}

func (g *gang) replace(tasks []*task, role string, index int, assign func()) {
	tasks[index].kill()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.incarnations++
	tasks[index] = g.start(role, index, 1+g.incarnations)
	if g.checkpoint != nil {
		tasks[index].order(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Checkpoint{Checkpoint: g.checkpoint}})
	}
	assign()
}

// afterCheckpoint returns a channel that is closed when a partition of the given version or a later one is written, or
// when the job finishes. A slow checkpoint can be superseded by the next.
func (g *gang) afterCheckpoint(version uint64) <-chan struct{} {
	seen := make(chan struct{})
	var once sync.Once
	g.mu.Lock()
	defer g.mu.Unlock()
	g.onReport = func(report *weirv1.TaskReport) {
		if report.GetPart().GetVersion() >= version || g.finished {
			once.Do(func() { close(seen) })
		}
	}
	if g.finished {
		once.Do(func() { close(seen) })
	}
	return seen
}

// hasFinished reports whether the outputs were delivered.
func (g *gang) hasFinished() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.finished
}

// committed returns the version of the newest checkpoint.
func (g *gang) committed() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.checkpoint.GetVersion()
}

func (tk *task) Orders() <-chan *weirv1.TaskOrder { return tk.orders }

func (tk *task) Tell(report *weirv1.TaskReport) {
	g := tk.gang
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := report.GetProgress(); p != nil {
		g.progress, g.progressFences = p, append(g.progressFences, p.GetFence().GetIndex())
		if g.onProgress != nil {
			g.onProgress(report)
		}
	}
}

func (tk *task) Deliver(ctx context.Context, report *weirv1.TaskReport) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	g := tk.gang
	g.mu.Lock()
	defer g.mu.Unlock()
	g.finished = g.finished || report.GetOutputs() != nil
	g.onReport(report)
	switch report := report.GetReport().(type) {
	case *weirv1.TaskReport_Part:
		var part checkpoint.Part
		if err := json.Unmarshal(report.Part.GetPart(), &part); err != nil {
			return err
		}
		checkpointID := [2]uint64{uint64(report.Part.GetLineage()), report.Part.GetVersion()}
		if g.parts[checkpointID] == nil {
			g.parts[checkpointID] = make(map[uint32]checkpoint.Part)
		}
		g.parts[checkpointID][report.Part.GetPartition()] = part
		return g.commit(checkpointID)
	case *weirv1.TaskReport_Digest:
		checkpointID := [2]uint64{uint64(report.Digest.GetLineage()), report.Digest.GetVersion()}
		g.digests[checkpointID] = report.Digest.GetModelDigest()
		return g.commit(checkpointID)
	case *weirv1.TaskReport_Outputs:
		g.outputs <- report.Outputs.GetOutputs()
	case *weirv1.TaskReport_Failure:
		g.failure <- report.Failure
	}
	return nil
}

// commit commits the checkpoint with the given id, a pair of lineage and version, once all its parts and its digest
// have arrived. g.mu is held.
func (g *gang) commit(id [2]uint64) error {
	if len(g.parts[id]) < g.config.Partitions || g.digests[id] == "" || uint32(id[0]) < g.assignment.GetLineage() {
		return nil // Like the coordinator, ignore earlier lineages, whose versions are recomputed.
	}
	key, err := checkpoint.Commit(context.Background(), g.store, checkpoint.Manifest{
		Training: g.name, Lineage: uint32(id[0]), Version: id[1], ModelDigest: g.digests[id], Numerics: kernel.Numerics,
		Parts: slices.Collect(maps.Values(g.parts[id])),
	})
	if err != nil {
		return err
	}
	if id[1] >= g.checkpoint.GetVersion() {
		g.manifest = key
		g.checkpoint = &weirv1.Checkpoint{Training: g.name, Lineage: uint32(id[0]), Version: id[1], Manifest: key, ModelDigest: g.digests[id]}
		g.broadcast(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Checkpoint{Checkpoint: g.checkpoint}})
	}
	return nil
}

// result holds the outputs that must not depend on failures.
type result struct {
	Digest, Loss, Versions, Skipped, Lost, Notes string
	// Chains are the running digests of every version, by partition.
	Chains [6]string
}

// wait waits for the job's outputs, stops all tasks and returns the result.
func (g *gang) wait() result {
	g.t.Helper()
	var outputs map[string]string
	select {
	case outputs = <-g.outputs:
	case failure := <-g.failure:
		g.t.Errorf("the job failed: %v", failure)
	case <-time.After(time.Hour):
		g.t.Errorf("the job hangs; progress: %v", g.progress)
	}
	g.mu.Lock()
	g.broadcast(&weirv1.TaskOrder{Order: &weirv1.TaskOrder_Stop{Stop: &weirv1.StopTask{}}})
	tasks := g.tasks()
	g.mu.Unlock()
	for _, tk := range tasks { // Wait without the lock, because tasks may still deliver reports.
		if err := <-tk.result; err != nil {
			g.t.Errorf("task %s ended with %v", tk.id, err)
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.modelOutput, g.allOutputs = outputs["model"], outputs
	r := result{Digest: outputs["digest"], Loss: outputs["loss"], Versions: outputs["versions"], Skipped: outputs["skipped"], Lost: outputs["lost"], Notes: outputs["notes"]}
	manifest, err := checkpoint.Read(g.t.Context(), g.store, g.manifest)
	if err != nil {
		g.t.Fatal(err)
	}
	for i, part := range manifest.Parts {
		r.Chains[i] = part.Chain
	}
	return r
}

// cutConnections breaks each of the first 20 connections after a random number of bytes. The returned function reports
// how many cuts remain.
func (g *gang) cutConnections(seed uint64) (remaining func() int) {
	var mu sync.Mutex // guards random and cuts
	random, cuts := rand.New(rand.NewPCG(seed, 0)), 20
	g.dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := g.network.Dial(ctx, address)
		mu.Lock()
		defer mu.Unlock()
		if err != nil || cuts == 0 {
			return conn, err
		}
		cuts--
		cut := &cutConn{Conn: conn}
		cut.remaining.Store(random.Int64N(12_000))
		return cut, nil
	}
	return func() int {
		mu.Lock()
		defer mu.Unlock()
		return cuts
	}
}

// cutConn fails after a number of bytes, in the middle of a write or after a read.
type cutConn struct {
	net.Conn
	remaining atomic.Int64
}

func (c *cutConn) Write(p []byte) (int, error) {
	if remaining := c.remaining.Add(-int64(len(p))); remaining < 0 {
		n, _ := c.Conn.Write(p[:max(0, int64(len(p))+remaining)])
		_ = c.Close()
		return n, io.ErrClosedPipe
	}
	return c.Conn.Write(p)
}

func (c *cutConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.remaining.Add(-int64(n)) < 0 {
		_ = c.Close()
	}
	return n, err
}
