// Package sim is a deterministic simulator of training jobs: it runs the real server and worker logic, a control plane,
// a network and injected faults in one goroutine, from a seed and on virtual time. So the protocol of a training step
// can be tried against ten thousand kinds of bad luck in a minute, and any of them again.
//
// The shells around package server and package worker are made here once more, without sockets. They are as unkind as the rules allow: rooms that a
// worker has lent are full of garbage until the header of the answer is there, gradients are overwritten as soon as nobody may need them, and a
// process that was frozen goes on in the middle of what it did.
//
// Start with Run.
package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

// Result is what became of a training.
type Result struct {
	Seed uint64
	// Violation says which invariant did not hold, and how; empty if all did.
	Violation string
	// Transcript tells what happened.
	Transcript []string
	// Faults have happened, of those that were planned.
	Faults, Planned int
	Rollbacks       int
	// Repeated is the number of training steps of which some part was computed twice.
	Repeated int
	Events   int
	// reached counts how often each point was reached.
	reached [numPoints]int
	faults  []fault
	covered Coverage
}

// world is everything that exists in a simulation.
type world struct {
	clock
	checker
	model   *model
	truth   *truth
	random  *rand.Rand
	control *control
	servers map[string]*serverSide
	workers map[string]*workerSide

	steps, checkpointEvery uint64
	connections            uint64
	faults                 []fault
	reached                [numPoints]int
	happened, rollbacks    int
	reroutes               int                     // verdicts on failed links that took effect
	down                   map[route]time.Duration // until when
	covered                Coverage
	misled                 int // connections that servers gave up
	lastFault              time.Duration
	violation              string
	events                 int
	calm                   bool
	told, frames           bool // it keeps a transcript, of frames too
	transcript             []string
}

const (
	// standstill is how long a training makes no version before the leader asks who is there.
	standstill = 10 * time.Millisecond
	// patience is how long it may take to go on after the last fault.
	patience = 500 * time.Millisecond
	// mostEvents is more than any training needs.
	mostEvents = 400_000
)

// Options say what to simulate.
type Options struct {
	// Kind is the place of the model among all kinds; -1 lets the seed choose.
	Kind int
	// Tell keeps a transcript.
	Tell bool
	// Frames are part of the transcript.
	Frames bool
	// faults take the place of those that the seed gives.
	faults []fault
	// noLinks leaves out the link failures that the seed gives.
	noLinks bool
	// calm takes the chance out of delays.
	calm bool
	// truths are used again: they belong to one goroutine.
	truths []*truth
}

// Run simulates one training.
func Run(seed uint64, o Options) Result {
	w := newWorld(seed, o)
	w.run()
	return Result{
		Seed: seed, Violation: w.violation, Transcript: w.transcript, Faults: w.happened, Planned: len(w.faults), Rollbacks: w.rollbacks,
		Repeated: len(w.repeated), Events: w.events, reached: w.reached, faults: w.faults, covered: w.covered,
	}
}

func newTruths() (truths []*truth) {
	for _, m := range models() {
		truths = append(truths, newTruth(m))
	}
	return truths
}

func newWorld(seed uint64, o Options) *world {
	w := &world{
		random: rand.New(rand.NewPCG(seed, 1)), servers: make(map[string]*serverSide), workers: make(map[string]*workerSide),
		steps: 24, checkpointEvery: 5, told: o.Tell, frames: o.Frames, calm: o.calm, down: make(map[route]time.Duration),
	}
	if o.truths == nil {
		o.truths = newTruths()
	}
	kind := int(seed % uint64(len(o.truths)))
	if o.Kind >= 0 {
		kind = o.Kind
	}
	w.truth = o.truths[kind]
	w.model = w.truth.model
	w.checker = newChecker(w.model)
	workers, copies := 1+w.random.Uint32N(4), w.random.IntN(4)
	if w.calm {
		workers, copies = 2, 2
	}
	c := newControl(w, workers)
	w.control = c
	if w.faults = slices.Clone(o.faults); o.faults == nil {
		random := rand.New(rand.NewPCG(seed, 2))
		w.faults = plan(random, numFaults(random))
		if !o.noLinks {
			w.faults = append(w.faults, planLinks(seed)...)
		}
	}
	c.begin(copies)
	c.watch()
	return w
}

// usual is about how often points are reached.
var usual = [numPoints]int{
	beforeHandle: 600, afterHandle: 600, beforeAnswer: 600, beforePiece: 200, beforeFollow: 200, afterFollow: 200, afterHeard: 100, afterCatchUp: 100,
	beforeRequest: 600, beforeAnswered: 300, afterCompute: 60,
	partWritten: 20,
}

var taskNames = regexp.MustCompile(`A/train/1/[a-z]+/[0-9]+/[0-9]+`)

func (w *world) say(format string, args ...any) {
	if w.told {
		text := taskNames.ReplaceAllStringFunc(fmt.Sprintf(format, args...), func(task string) string {
			return strings.NewReplacer("A/train/1/", "", "ps/", "server ", "worker/", "worker ", "/", ".").Replace(strings.TrimSuffix(task, "/1"))
		})
		if !w.calm {
			text = fmt.Sprintf("%9.3f  ", w.now.Seconds()*1000) + text
		}
		w.transcript = append(w.transcript, text)
	}
}

// frame tells of one that has arrived.
func (w *world) frame(from, to string, h *wire.Header) {
	if w.frames {
		w.say("    %s → %s: %s, partition %d, version %d, replicas %d to %d, request %d", from, to, frameName(h.Type), h.Partition, h.Version, h.Lo, h.Hi, h.Request)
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
	training.FrameGone: "gone", training.FrameRefused: "refused", training.FrameMarks: "marks?", training.FrameMarked: "marks",
	training.FrameNorm: "norm", training.FrameNormTotal: "total norm", training.FrameFollow: "follow", training.FrameSum: "sum", training.FrameRowSums: "sums of rows",
	training.FrameUpdate: "update", training.FrameHeld: "held", training.FrameUnfit: "unfit", training.FrameVouch: "vouch", training.FrameHandOver: "hand over", training.FrameSnapshot: "snapshot", training.FrameSlot: "values of snapshot",
	training.FrameTable: "rows of snapshot", training.FrameWhole: "end of snapshot",
}

func sprintf(format string, args ...any) string { return fmt.Sprintf(format, args...) }

// some is a time by chance; in calm simulations it is always the same.
func (w *world) some(least, more time.Duration) time.Duration {
	if w.calm {
		return least + more/2
	}
	return least + time.Duration(w.random.Uint64N(uint64(more)))
}

// delay is how long something is on its way.
func (w *world) delay() time.Duration {
	if !w.calm && w.random.IntN(40) == 0 {
		return w.some(20*time.Microsecond, 3*time.Millisecond)
	}
	return w.some(20*time.Microsecond, 80*time.Microsecond)
}

func (w *world) computing() time.Duration { return w.some(300*time.Microsecond, 400*time.Microsecond) }
func (w *world) writeTime() time.Duration { return w.some(0, 3*time.Millisecond) }
func (w *world) noticing() time.Duration  { return w.some(100*time.Microsecond, 2*time.Millisecond) }
func (w *world) startTime() time.Duration { return w.some(time.Millisecond, 5*time.Millisecond) }

func (w *world) config(p int) server.Config {
	m := w.model
	first, end := m.span(p)
	cfg := shard.Config{
		Partition: p, Partitions: m.partitions, First: first, End: end, Replicas: m.replicas, Optimizer: m.optimizer,
		Guard: shard.Guard{ClipNorm: m.clip}, Async: m.async,
	}
	if m.keys != nil {
		cfg.Tables = []shard.Table{{Name: "t", Dimension: m.dimension, Optimizer: m.rowOptimizer, Seed: m.seed, Initialize: m.initializeRow}}
	}
	return server.Config{Shard: cfg, Staleness: m.staleness, Now: func() time.Time { return time.Unix(0, int64(w.now)) }}
}

func (w *world) publishedNow(version uint64) {
	if version > w.control.progress {
		w.control.progress, w.control.since = version, w.now
		w.control.failedLinks.Progress()
	}
}

// run goes on until the last version is in a committed checkpoint and read by all workers.
func (w *world) run() {
	defer func() {
		if broken := recover(); broken != nil {
			w.violate("panic: %v\n%s", broken, debug.Stack())
		}
	}()
	for w.violation == "" {
		if !w.clock.next() {
			w.violate("nothing happens any more")
			break
		}
		if w.events++; w.events > mostEvents || w.now > w.lastFault+patience {
			w.violate("the training stands still: %s", w.where())
			break
		}
		if w.control.committed == w.steps {
			w.finish()
			break
		}
	}
}

// finish checks what holds for a whole training: a fault repeats one training step at most, unless all went back to a checkpoint (I3).
// A failed link counts once more for each process that it has cost.
func (w *world) finish() {
	if !w.model.async && w.rollbacks == 0 && len(w.repeated) > w.happened+w.reroutes {
		w.violate("%d training steps were repeated, and there were %d faults", len(w.repeated), w.happened)
	}
}

// where says how far everybody is.
func (w *world) where() string {
	text := ""
	for _, p := range w.control.tasks {
		if side := w.workers[p.id]; side != nil {
			text += fmt.Sprintf("%s has version %d; ", p.id, side.clients[0].version)
		}
	}
	return text
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
