// Package sim is a deterministic simulator of training jobs: it runs the real server and worker logic, a control plane,
// a network and injected faults in one goroutine, from a seed and on virtual time. It tests about ten thousand fault
// schedules a minute, and can replay any of them.
//
// The package reimplements the I/O layers around packages server and worker without sockets, and is as adversarial as
// the protocol allows. Shared memory holds garbage until the response header arrives, gradients are overwritten as soon
// as they may be, and a frozen process resumes in the middle of an operation.
//
// Start with Run.
package sim

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// Result is the outcome of one simulation.
type Result struct {
	Seed uint64
	// Violation describes the invariant that was violated, or is empty.
	Violation string
	// Transcript lists what happened, if Options.Trace is set.
	Transcript []string
	// Faults counts the injected faults.
	Faults    int
	Rollbacks int
	// Repeated is the number of training steps that were partly recomputed.
	Repeated int
	// DirectSteps counts the steps that a hosting worker has applied in place.
	DirectSteps int
	Events      int
	// Elapsed is the virtual time of the last event.
	Elapsed time.Duration
	faults  []fault
	covered Coverage
}

// world is the complete state of a simulation.
type world struct {
	clock
	checker
	model     *model
	reference *reference
	random    *rand.Rand
	control   *control
	servers   map[string]*simServer
	workers   map[string]*simWorker

	steps, checkpointEvery uint64
	window                 int  // admission window; 0 if workers push without offers
	overlaps               bool // workers push while they compute
	relays                 bool // the workers of a node add their gradients
	readsBackups           bool // workers read from the backups on their node
	streams                bool // pushes arrive in pieces
	connections            uint64
	faults                 []fault
	reached                [numPoints]int
	injected, rollbacks    int
	directSteps            int
	reroutes               int                      // verdicts on failed links that took effect
	down                   map[route]time.Duration  // end time of each link failure
	blackHoles, congested  map[string]time.Duration // end time of these faults, by node
	covered                Coverage
	lastFault              time.Duration
	violation              string
	events                 int
	noJitter               bool
	tracing, frames        bool // whether to keep a transcript, and to include frames in it
	transcript             []string
}

const (
	// stallTimeout is the time without a new version after which the leader probes the processes.
	stallTimeout = 10 * time.Millisecond
	// recoveryTimeout is the time within which the job must finish after the last fault.
	recoveryTimeout = 500 * time.Millisecond
	// maxEvents detects livelock. No correct run needs as many events.
	maxEvents = 400_000
)

// Options configures a simulation.
type Options struct {
	// Kind is the index of the model in models; -1 derives it from the seed.
	Kind int
	// Hosted starts the job as one process. A kind that cannot be hosted is replaced by the next that can.
	Hosted bool
	// Trace keeps a transcript.
	Trace bool
	// Frames includes every frame in the transcript.
	Frames bool
	// faults replaces the faults that are derived from the seed.
	faults []fault
	// noJitter makes all delays constant.
	noJitter bool
	// references caches the reference runs. They must not be shared between goroutines.
	references []*reference
}

// Run simulates one training job.
func Run(seed uint64, o Options) Result {
	w := newWorld(seed, o)
	w.run()
	return Result{
		Seed: seed, Violation: w.violation, Transcript: w.transcript, Faults: w.injected, Rollbacks: w.rollbacks,
		Repeated: len(w.repeated), DirectSteps: w.directSteps, Events: w.events, Elapsed: w.now, faults: w.faults, covered: w.covered,
	}
}

func newReferences() (references []*reference) {
	for _, m := range models() {
		references = append(references, newReference(m))
	}
	return references
}

func newWorld(seed uint64, o Options) *world {
	w := &world{
		random: rand.New(rand.NewPCG(seed, 1)), servers: make(map[string]*simServer), workers: make(map[string]*simWorker),
		steps: 24, checkpointEvery: 5, tracing: o.Trace, frames: o.Frames, noJitter: o.noJitter, down: make(map[route]time.Duration),
		blackHoles: make(map[string]time.Duration), congested: make(map[string]time.Duration),
	}
	if o.references == nil {
		o.references = newReferences()
	}
	kind := int(seed % uint64(len(o.references)))
	if o.Kind >= 0 {
		kind = o.Kind
	}
	for m := o.references[kind].model; o.Hosted && (m.async || m.precision != codec.Bits32); m = o.references[kind].model {
		kind = (kind + 1) % len(o.references)
	}
	w.reference = o.references[kind]
	w.model = w.reference.model
	w.checker = newChecker(w.model)
	workers, copies := 1+w.random.Uint32N(4), w.random.IntN(4)
	w.window = w.random.IntN(3)
	if w.noJitter {
		workers = 2
		copies = 2
		w.window = 0
	}
	w.overlaps = !w.noJitter && !w.model.async && w.model.keys == nil && w.random.IntN(2) == 0
	w.relays = !w.noJitter && !w.model.async && w.model.keys == nil && w.random.IntN(2) == 0
	w.readsBackups = !w.noJitter && w.random.IntN(4) > 0
	w.streams = !w.noJitter && w.random.IntN(3) > 0
	c := newControl(w, workers)
	w.control = c
	w.faults = slices.Clone(o.faults)
	if o.faults == nil {
		random := rand.New(rand.NewPCG(seed, 2))
		w.faults = plan(random, numFaults(random))
		w.faults = append(w.faults, planLinks(seed)...)
		w.faults = append(w.faults, planSlowLinks(seed)...)
	}
	c.submit(copies, o.Hosted)
	c.watch()
	return w
}

// typicalHits estimates how often each point is reached in a run.
var typicalHits = [numPoints]int{
	beforeHandle: 600, afterHandle: 600, beforeRespond: 600, beforePiece: 200, beforeFollow: 200, afterFollow: 200, afterAck: 100, afterCatchUp: 100,
	beforeRequest: 600, beforeResponse: 300, afterCompute: 60,
	partWritten: 20, beforeRelay: 400,
}

var taskNames = regexp.MustCompile(`A/train/1/[a-z]+/[0-9]+/[0-9]+`)

func (w *world) tracef(format string, args ...any) {
	if w.tracing {
		text := taskNames.ReplaceAllStringFunc(fmt.Sprintf(format, args...), func(task string) string {
			return strings.NewReplacer("A/train/1/", "", "ps/", "server ", "worker/", "worker ", "/", ".").Replace(strings.TrimSuffix(task, "/1"))
		})
		if !w.noJitter {
			text = fmt.Sprintf("%9.3f  ", w.now.Seconds()*1000) + text
		}
		w.transcript = append(w.transcript, text)
	}
}

// traceFrame adds a received frame to the transcript.
func (w *world) traceFrame(from, to string, h *wire.Header) {
	if w.frames {
		w.tracef("    %s → %s: %s, partition %d, version %d, replicas %d to %d, request %d",
			from, to, frameName(h.Type), h.Partition, h.Version, h.Lo, h.Hi, h.Request)
	}
}

func frameName(t wire.Type) string {
	if name, ok := frameNames[t]; ok {
		return name
	}
	return fmt.Sprintf("frame %#x", uint8(t))
}

var frameNames = map[wire.Type]string{
	training.FramePush: "push", training.FramePull: "pull", training.FrameNewest: "newest?", training.FrameVersion: "newest", training.FrameValues: "values",
	training.FrameOffer: "offer", training.FrameGrant: "grant", training.FramePublished: "published", training.FrameReadCopy: "copy?",
	training.FramePreview: "preview",
	training.FrameGone:    "gone", training.FrameRefused: "refused", training.FrameMarks: "marks?", training.FrameMarksReply: "marks",
	training.FrameNorm: "norm", training.FrameNormTotal: "total norm", training.FrameFollow: "follow",
	training.FrameSum: "sum", training.FrameRowSums: "sums of rows",
	training.FrameUpdate: "update", training.FrameAck: "held", training.FrameNeedSnapshot: "unfit", training.FrameInSync: "vouch",
	training.FrameHandOver: "hand over", training.FrameSnapshot: "snapshot", training.FrameSlot: "values of snapshot",
	training.FrameTable: "rows of snapshot", training.FrameSnapshotEnd: "end of snapshot",
}

// jitter returns a random duration in [base, base+spread), or the midpoint with noJitter.
func (w *world) jitter(base, spread time.Duration) time.Duration {
	if w.noJitter {
		return base + spread/2
	}
	return base + time.Duration(w.random.Uint64N(uint64(spread)))
}

// delay returns a network latency, with occasional outliers.
func (w *world) delay() time.Duration {
	if !w.noJitter && w.random.IntN(40) == 0 {
		return w.jitter(20*time.Microsecond, 3*time.Millisecond)
	}
	return w.jitter(20*time.Microsecond, 80*time.Microsecond)
}

func (w *world) computeTime() time.Duration {
	return w.jitter(300*time.Microsecond, 400*time.Microsecond)
}
func (w *world) writeTime() time.Duration { return w.jitter(0, 3*time.Millisecond) }
func (w *world) detectionTime() time.Duration {
	return w.jitter(100*time.Microsecond, 2*time.Millisecond)
}
func (w *world) startTime() time.Duration { return w.jitter(time.Millisecond, 5*time.Millisecond) }

func (w *world) config(p int) server.Config {
	m := w.model
	first, end := m.span(p)
	cfg := shard.Config{
		Partition: p, Partitions: m.partitions, First: first, End: end, Replicas: m.replicas, Optimizer: m.optimizer,
		Guard: shard.Guard{ClipNorm: m.clip}, Async: m.async, SmallPreviews: m.previewUnit, Precision: m.precision,
	}
	if m.keys != nil {
		cfg.Tables = []shard.Table{{Name: "t", Dimension: m.dimension, Optimizer: m.rowOptimizer, Seed: m.seed, Initialize: m.initializeRow}}
	}
	now := func() time.Time { return time.Unix(0, int64(w.now)) }
	return server.Config{Shard: cfg, Window: w.window, Staleness: m.staleness, KeepsNorms: !m.async, Now: now}
}

func (w *world) recordProgress(version uint64) {
	if version > w.control.progress {
		w.control.progress = version
		w.control.lastProgress = w.now
		w.control.failedLinks.Progress(w.control.time())
	}
}

// run executes events until the last version is in a committed checkpoint, or an invariant is violated.
func (w *world) run() {
	defer func() {
		if panicked := recover(); panicked != nil {
			w.violate("panic: %v\n%s", panicked, debug.Stack())
		}
	}()
	for w.violation == "" {
		if !w.clock.next() {
			w.violate("nothing happens any more")
			break
		}
		w.events++
		if w.events > maxEvents || w.now > w.lastFault+recoveryTimeout {
			w.violate("the training stands still: %s", w.describeProgress())
			break
		}
		if w.control.committed == w.steps {
			w.finish()
			break
		}
	}
}

// finish checks that each fault repeated at most one training step, unless there was a rollback (I3). A failed link
// counts once more for each process that it removed.
func (w *world) finish() {
	if !w.model.async && w.rollbacks == 0 && len(w.repeated) > w.injected+w.reroutes {
		w.violate("%d training steps were repeated, and there were %d faults", len(w.repeated), w.injected)
	}
}

// describeProgress lists the version of each worker.
func (w *world) describeProgress() string {
	text := ""
	for _, p := range w.control.tasks {
		if sw := w.workers[p.id]; sw != nil {
			text += fmt.Sprintf("%s has version %d; ", p.id, sw.clients[0].version)
		}
	}
	return text
}
