package cores

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/cpu"

	"github.com/weir-ml/weir/internal/wait"
)

const (
	// SpinTime is how long an idle thread should poll for work if its CPU has no other use. Waking a thread costs about as
	// much as a small model's training step.
	SpinTime = 500 * time.Microsecond
	// A thread that has polled for yieldAfter offers its CPU to others before each further poll.
	yieldAfter = 5 * time.Microsecond
	// If another thread then keeps the CPU for crowdedAfter, that CPU is not idle, and a helper stays away for backOff.
	crowdedAfter, backOff = 300 * time.Microsecond, 2 * time.Millisecond
)

// Team is a set of threads for the short phases of a training step. A thread prefers the same items in each phase, so that
// their data stays in its cache, and then takes any that are left. A phase therefore never waits for a thread to start.
//
// Only one goroutine may call Each, and it is the team's first thread.
type Team struct {
	threads []Thread
	spin    time.Duration
	running sync.WaitGroup

	_       cpu.CacheLinePad
	posted  atomic.Uint64 // counts the phases, and Stop
	stopped atomic.Bool
	outer   atomic.Pointer[phase]
	_       cpu.CacheLinePad
	asleep  atomic.Int32
}

// Thread is a member of a Team.
type Thread struct {
	// Index is from 0 to the size of the team. Calls with the same index are never concurrent.
	Index int

	team  *Team
	inner atomic.Pointer[phase] // the parts of its current item
	wake  chan struct{}
	_     cpu.CacheLinePad
}

// phase is one call of Each or Split.
type phase struct {
	do      func(t *Thread, item int)
	owner   *Thread
	claimed []atomic.Bool // by item
	// open counts the items that nobody has claimed, and unfinished those that are not done.
	open, unfinished atomic.Int32
	isOwnerAsleep    atomic.Bool
}

// NewTeam starts size-1 goroutines, which poll for the given time before they sleep. The caller must Stop it.
func NewTeam(size int, spin time.Duration) *Team {
	team := &Team{threads: make([]Thread, max(size, 1)), spin: spin}
	for i := range team.threads {
		t := &team.threads[i]
		t.Index, t.team, t.wake = i, team, make(chan struct{}, 1)
	}
	for i := 1; i < size; i++ {
		team.running.Go(team.threads[i].help)
	}
	return team
}

// Size returns the number of threads.
func (team *Team) Size() int { return len(team.threads) }

// Each calls do for every item, and returns when all calls have.
func (team *Team) Each(items int, do func(t *Thread, item int)) {
	team.threads[0].run(&team.outer, items, do)
}

// Split is Each for the parts of the item that t is working on. Idle threads share them. A part cannot be split again.
func (t *Thread) Split(parts int, do func(part int)) {
	t.run(&t.inner, parts, func(_ *Thread, part int) { do(part) })
}

// Stop ends the goroutines, and waits for them.
func (team *Team) Stop() {
	team.stopped.Store(true)
	team.post()
	team.running.Wait()
}

// post announces new work.
func (team *Team) post() {
	team.posted.Add(1)
	if team.asleep.Load() == 0 {
		return
	}
	for i := range team.threads {
		wait.Notify(team.threads[i].wake)
	}
}

// run publishes a phase on a board, and works until the phase is done.
func (t *Thread) run(board *atomic.Pointer[phase], items int, do func(t *Thread, item int)) {
	team := t.team
	if items <= 1 || len(team.threads) == 1 {
		for item := range items {
			do(t, item)
		}
		return
	}
	p := &phase{do: do, owner: t, claimed: make([]atomic.Bool, items)}
	p.open.Store(int32(items))
	p.unfinished.Store(int32(items))
	board.Store(p)
	team.post()
	t.work(p)
	for p.unfinished.Load() > 0 {
		seen := team.posted.Load()
		if board == &team.outer { // The owner of an inner phase is in the middle of an item.
			t.workOnParts()
		}
		isOver := func() bool { return p.unfinished.Load() == 0 || team.posted.Load() != seen }
		if t.poll(isOver) != happened {
			p.isOwnerAsleep.Store(true)
			t.sleep(isOver)
		}
	}
}

// help is the life of every thread but the first.
func (t *Thread) help() {
	team := t.team
	for {
		seen := team.posted.Load()
		if team.stopped.Load() {
			return
		}
		t.work(team.outer.Load())
		t.workOnParts()
		hasNews := func() bool { return team.posted.Load() != seen }
		switch t.poll(hasNews) {
		case timedOut:
			t.sleep(hasNews)
		case crowded:
			time.Sleep(backOff)
		}
	}
}

// work does the open items of a phase, which may be nil. It begins with those that the thread prefers.
func (t *Thread) work(p *phase) {
	if p == nil {
		return
	}
	items, size := len(p.claimed), len(t.team.threads)
	first := (t.Index - p.owner.Index + size) % size * items / size
	for i := 0; i < items && p.open.Load() > 0; i++ {
		item := (first + i) % items
		if p.claimed[item].Load() || p.claimed[item].Swap(true) {
			continue
		}
		p.open.Add(-1)
		p.do(t, item)
		if p.unfinished.Add(-1) == 0 && p.isOwnerAsleep.Load() {
			wait.Notify(p.owner.wake)
		}
	}
}

// workOnParts helps the threads that have split their items, beginning with the nearest one before this thread.
func (t *Thread) workOnParts() {
	threads := t.team.threads
	for distance := 1; distance < len(threads); distance++ {
		t.work(threads[(t.Index-distance+len(threads))%len(threads)].inner.Load())
	}
}

// outcome is how a poll has ended.
type outcome int

const (
	happened outcome = iota
	timedOut
	crowded // Another thread needs the CPU.
)

// poll waits for a condition without sleeping.
func (t *Thread) poll(condition func() bool) outcome {
	for start := time.Now(); !condition(); {
		waited := time.Since(start)
		if waited >= t.team.spin {
			return timedOut
		}
		if waited < yieldAfter {
			continue
		}
		yield()
		if time.Since(start)-waited >= crowdedAfter {
			return crowded
		}
	}
	return happened
}

// sleep blocks unless the condition holds. It may also return without a reason.
func (t *Thread) sleep(condition func() bool) {
	t.team.asleep.Add(1)
	if !condition() {
		<-t.wake
	}
	t.team.asleep.Add(-1)
}
