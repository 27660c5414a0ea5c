// Package relay passes requests from API handlers to the streams of agents and tasks, and their responses back:
// FileLocator asks nodes which files they have, Diagnostics runs the checks of 'weir doctor', and FaultInjector delivers
// the faults of a drill.
//
// A stream registers for as long as it is open. Nothing goes through Raft, and all types are safe for concurrent use.
package relay

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// FileLocator asks nodes which files they have.
type FileLocator struct {
	mu    sync.Mutex // guards the fields below
	last  uint64     // number of the newest question
	nodes map[string]chan *weirv1.FilesSought
	// waiting has who waits for the answers to a question, by its number.
	waiting map[uint64]chan<- []uint32
}

// NewFileLocator returns a FileLocator without nodes.
func NewFileLocator() *FileLocator {
	return &FileLocator{nodes: make(map[string]chan *weirv1.FilesSought), waiting: make(map[uint64]chan<- []uint32)}
}

// Register returns the questions for a node whose agent answers them, until leave is called.
func (l *FileLocator) Register(node string) (questions <-chan *weirv1.FilesSought, leave func()) {
	// One that comes while another waits to be sent is not asked, see ask.
	asked := make(chan *weirv1.FilesSought, 1)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nodes[node] = asked
	return asked, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.nodes[node] == asked { // it may have come back on another stream
			delete(l.nodes, node)
		}
	}
}

// locateTimeout is how long a node may take to look. It opens no file.
const locateTimeout = 5 * time.Second

// Locate returns the indices of the files that some node lacks, ascending. A node that does not answer in time lacks all. Agents of the
// first release cannot be asked, and use paths as they are.
func (l *FileLocator) Locate(ctx context.Context, files []*weirv1.InputFile) ([]uint32, error) {
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	l.mu.Lock()
	answers := make(chan []uint32, len(l.nodes))
	l.last++
	question := &weirv1.FilesSought{Number: l.last, Files: files}
	asked, missed := 0, 0
	for _, node := range l.nodes {
		asked++
		select {
		case node <- question:
		default:
			missed++
		}
	}
	l.waiting[question.Number] = answers
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.waiting, question.Number)
	}()

	all := make([]uint32, len(files))
	for i := range all {
		all[i] = uint32(i)
	}
	if asked == 0 || missed > 0 {
		return all, nil
	}
	absent := make(map[uint32]bool)
	for range asked {
		select {
		case some := <-answers:
			for _, i := range some {
				absent[i] = true
			}
		case <-ctx.Done():
			return all, nil
		}
	}
	return slices.Sorted(maps.Keys(absent)), nil
}

// Deliver hands on an answer, if somebody still waits for it.
func (l *FileLocator) Deliver(seen *weirv1.FilesSeen) {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case l.waiting[seen.GetNumber()] <- seen.GetAbsent():
	default: // Each node has room for one answer.
	}
}

// Diagnostics asks agents to look at their machines, and at the ways to others.
type Diagnostics struct {
	mu    sync.Mutex // guards the fields below
	last  uint64     // number of the newest question
	nodes map[string]chan *weirv1.Examination
	// waiting has who waits for an answer, by the number of the question.
	waiting map[uint64]chan<- *weirv1.ExaminationAnswer
}

// NewDiagnostics returns a Diagnostics without nodes.
func NewDiagnostics() *Diagnostics {
	return &Diagnostics{nodes: make(map[string]chan *weirv1.Examination), waiting: make(map[uint64]chan<- *weirv1.ExaminationAnswer)}
}

// Register returns the questions for a node whose agent answers them, until leave is called.
func (e *Diagnostics) Register(node string) (questions <-chan *weirv1.Examination, leave func()) {
	asked := make(chan *weirv1.Examination)
	e.mu.Lock()
	defer e.mu.Unlock()
	e.nodes[node] = asked
	return asked, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.nodes[node] == asked { // it may have come back on another stream
			delete(e.nodes, node)
		}
	}
}

// Nodes returns the nodes that can be asked.
func (e *Diagnostics) Nodes() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Sorted(maps.Keys(e.nodes))
}

// Examine returns what a node answers, or nil if it does not before ctx ends.
func (e *Diagnostics) Examine(ctx context.Context, node string, question *weirv1.Examination) *weirv1.ExaminationAnswer {
	answer := make(chan *weirv1.ExaminationAnswer, 1)
	e.mu.Lock()
	e.last++
	question.Number = e.last
	e.waiting[question.Number] = answer
	asked := e.nodes[node]
	e.mu.Unlock()
	defer func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.waiting, question.Number)
	}()
	select {
	case asked <- question: // for ever if it is nil
	case <-ctx.Done():
		return nil
	}
	select {
	case found := <-answer:
		return found
	case <-ctx.Done():
		return nil
	}
}

// Deliver hands on an answer, if somebody still waits for it.
func (e *Diagnostics) Deliver(answer *weirv1.ExaminationAnswer) {
	e.mu.Lock()
	defer e.mu.Unlock()
	select {
	case e.waiting[answer.GetNumber()] <- answer:
	default: // There is room for one.
	}
}

// FaultInjector passes planned faults on to the processes that speak to this leader, or will do so.
type FaultInjector struct {
	mu    sync.Mutex // guards the fields below
	tasks map[string]chan string
	// pending has the faults of processes that have not joined yet.
	pending map[string][]string
}

// Register returns the faults that are planned for a task from now on, until leave is called.
func (m *FaultInjector) Register(taskID string) (planned <-chan string, leave func()) {
	faults := make(chan string, maxPlannedFaults)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, awaited := range m.pending[taskID] {
		faults <- awaited
	}
	delete(m.pending, taskID)
	m.tasks[taskID] = faults
	return faults, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.tasks[taskID] == faults { // it may have come back on another stream
			delete(m.tasks, taskID)
		}
	}
}

// Inject queues a fault for a task, which need not have joined yet.
func (m *FaultInjector) Inject(taskID, planned string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if faults, speaks := m.tasks[taskID]; speaks {
		select {
		case faults <- planned:
			return nil
		default:
		}
	} else if len(m.pending[taskID]) < maxPlannedFaults && len(m.pending) < maxPlannedFaults {
		m.pending[taskID] = append(m.pending[taskID], planned)
		return nil
	}
	return status.Errorf(codes.ResourceExhausted, "too many pending faults for task %s", taskID)
}

// NewFaultInjector returns a FaultInjector without tasks.
func NewFaultInjector() *FaultInjector {
	return &FaultInjector{tasks: make(map[string]chan string), pending: make(map[string][]string)}
}

// maxPlannedFaults is how many faults wait until a process can be told of them, and how many processes are waited for.
const maxPlannedFaults = 64
