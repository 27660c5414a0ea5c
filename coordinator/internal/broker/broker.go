// Package broker passes requests from API handlers to the streams of agents and tasks, and their responses back:
// FileLocator asks nodes which files they have, Diagnostics runs the checks of 'weir doctor', and FaultInjector delivers
// the faults of a drill.
//
// A stream registers for as long as it is open. Nothing goes through Raft, and all types are safe for concurrent use.
package broker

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

// register stores the channel of a stream under its node or task. The caller holds mu, which guards streams.
func register[T any](mu *sync.Mutex, streams map[string]chan T, name string, ch chan T) (unregister func()) {
	streams[name] = ch
	return func() {
		mu.Lock()
		defer mu.Unlock()
		if streams[name] == ch { // The peer may have reconnected on another stream.
			delete(streams, name)
		}
	}
}

// FileLocator asks nodes which files they have.
type FileLocator struct {
	mu    sync.Mutex // guards the fields below
	last  uint64     // id of the latest request
	nodes map[string]chan *weirv1.FilesSought
	// pending holds the response channel of each pending request, by id.
	pending map[uint64]chan<- []uint32
}

// NewFileLocator returns a FileLocator without nodes.
func NewFileLocator() *FileLocator {
	return &FileLocator{nodes: make(map[string]chan *weirv1.FilesSought), pending: make(map[uint64]chan<- []uint32)}
}

// Register returns the channel of requests for a node's agent. It is valid until unregister is called.
func (l *FileLocator) Register(node string) (requests <-chan *weirv1.FilesSought, unregister func()) {
	ch := make(chan *weirv1.FilesSought, 1)
	l.mu.Lock()
	defer l.mu.Unlock()
	return ch, register(&l.mu, l.nodes, node, ch)
}

// locateTimeout bounds a node's check, which opens no file.
const locateTimeout = 5 * time.Second

// Locate returns the ascending indexes of the files that at least one node lacks. A node that does not respond in time
// counts as lacking all files. Engines do not register, because their machines have other files.
func (l *FileLocator) Locate(ctx context.Context, files []*weirv1.InputFile) (missing []uint32) {
	survey := l.Survey(ctx, files)
	for i := range files {
		if !survey.IsEverywhere(i) {
			missing = append(missing, uint32(i))
		}
	}
	return missing
}

// Survey reports which nodes can read some files in place.
type Survey struct {
	// Asked and Responded count nodes.
	Asked, Responded int
	// lacking counts, by the index of a file, the nodes that responded that they lack it.
	lacking map[uint32]int
}

// IsEverywhere reports whether there are nodes, and all of them have the file with the given index.
func (s Survey) IsEverywhere(file int) bool { return s.IsComplete() && s.lacking[uint32(file)] == 0 }

// IsAnywhere reports whether a node has the file with the given index.
func (s Survey) IsAnywhere(file int) bool { return s.lacking[uint32(file)] < s.Responded }

// IsComplete reports whether there are nodes, and all of them have responded.
func (s Survey) IsComplete() bool { return s.Asked > 0 && s.Responded == s.Asked }

// Survey asks all connected nodes for files, which they compare by size and modification time.
func (l *FileLocator) Survey(ctx context.Context, files []*weirv1.InputFile) Survey {
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	var sending sync.WaitGroup
	defer sending.Wait()
	defer cancel()
	l.mu.Lock()
	nodes := slices.Collect(maps.Values(l.nodes))
	responses := make(chan []uint32, len(nodes))
	l.last++
	request := &weirv1.FilesSought{Number: l.last, Files: files}
	l.pending[request.Number] = responses
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.pending, request.Number)
	}()
	for _, node := range nodes {
		sending.Go(func() { // The buffer may be full, because schedules often fire at the same time.
			select {
			case node <- request:
			case <-ctx.Done():
			}
		})
	}
	survey := Survey{Asked: len(nodes), lacking: make(map[uint32]int)}
	for survey.Responded < survey.Asked {
		select {
		case indexes := <-responses:
			survey.Responded++
			for _, i := range indexes {
				survey.lacking[i]++
			}
		case <-ctx.Done():
			return survey
		}
	}
	return survey
}

// Deliver passes a response to its request, if that is still pending.
func (l *FileLocator) Deliver(seen *weirv1.FilesSeen) {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case l.pending[seen.GetNumber()] <- seen.GetAbsent():
	default: // The buffer has one slot per node, so this one is late or a duplicate.
	}
}

// Diagnostics asks agents to check their machines and their connectivity to other nodes.
type Diagnostics struct {
	mu    sync.Mutex // guards the fields below
	last  uint64     // id of the latest request
	nodes map[string]chan *weirv1.Examination
	// pending holds the response channel of each pending request, by id.
	pending map[uint64]chan<- *weirv1.ExaminationAnswer
}

// NewDiagnostics returns a Diagnostics without nodes.
func NewDiagnostics() *Diagnostics {
	return &Diagnostics{nodes: make(map[string]chan *weirv1.Examination), pending: make(map[uint64]chan<- *weirv1.ExaminationAnswer)}
}

// Register returns the channel of requests for a node's agent. It is valid until unregister is called.
func (d *Diagnostics) Register(node string) (requests <-chan *weirv1.Examination, unregister func()) {
	ch := make(chan *weirv1.Examination)
	d.mu.Lock()
	defer d.mu.Unlock()
	return ch, register(&d.mu, d.nodes, node, ch)
}

// Nodes returns the sorted names of the registered nodes.
func (d *Diagnostics) Nodes() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(maps.Keys(d.nodes))
}

// Examine sends a request to a node and returns its response, or nil if ctx is canceled first.
func (d *Diagnostics) Examine(ctx context.Context, node string, request *weirv1.Examination) *weirv1.ExaminationAnswer {
	response := make(chan *weirv1.ExaminationAnswer, 1)
	d.mu.Lock()
	d.last++
	request.Number = d.last
	d.pending[request.Number] = response
	ch := d.nodes[node]
	d.mu.Unlock()
	defer func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.pending, request.Number)
	}()
	select {
	case ch <- request: // blocks if the node is not registered
	case <-ctx.Done():
		return nil
	}
	select {
	case found := <-response:
		return found
	case <-ctx.Done():
		return nil
	}
}

// Deliver passes a response to its request, if that is still pending.
func (d *Diagnostics) Deliver(response *weirv1.ExaminationAnswer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	select {
	case d.pending[response.GetNumber()] <- response:
	default: // late or duplicate
	}
}

// FaultInjector delivers injected faults to tasks, and buffers them for tasks that have not connected yet.
type FaultInjector struct {
	mu    sync.Mutex // guards the fields below
	tasks map[string]chan string
	// pending holds the faults of tasks that have not connected yet.
	pending map[string][]string
	// nodes holds the streams of agents, which inject the faults of commands.
	nodes map[string]chan *weirv1.CommandFault
}

// RegisterNode returns the channel of faults for the commands on a node. It is valid until unregister is called.
func (m *FaultInjector) RegisterNode(node string) (planned <-chan *weirv1.CommandFault, unregister func()) {
	faults := make(chan *weirv1.CommandFault, maxPlannedFaults)
	m.mu.Lock()
	defer m.mu.Unlock()
	return faults, register(&m.mu, m.nodes, node, faults)
}

// InjectCommand queues a fault for the agent of a running command.
func (m *FaultInjector) InjectCommand(node, taskID, planned string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case m.nodes[node] <- &weirv1.CommandFault{TaskId: taskID, Fault: planned}:
		return nil
	default:
		return status.Errorf(codes.Unimplemented, "node %s: cannot inject faults into commands, because it is disconnected, "+
			"or uses Kubernetes or Slurm; run the drill with --local", node)
	}
}

// Register returns the channel of faults for a task. It is valid until unregister is called.
func (m *FaultInjector) Register(taskID string) (planned <-chan string, unregister func()) {
	faults := make(chan string, maxPlannedFaults)
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.pending[taskID] {
		faults <- f
	}
	delete(m.pending, taskID)
	return faults, register(&m.mu, m.tasks, taskID, faults)
}

// Inject queues a fault for a task, which need not have joined yet.
func (m *FaultInjector) Inject(taskID, planned string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if faults, connected := m.tasks[taskID]; connected {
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
	return &FaultInjector{tasks: make(map[string]chan string), pending: make(map[string][]string), nodes: make(map[string]chan *weirv1.CommandFault)}
}

// maxPlannedFaults limits both the buffered faults per task and the number of tasks in FaultInjector.pending.
const maxPlannedFaults = 64
