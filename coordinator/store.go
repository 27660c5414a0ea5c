package coordinator

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/hashicorp/raft"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/fault"
	"google.golang.org/protobuf/proto"
)

// store lets raft change the state machine and others read it.
type store struct {
	mu      sync.RWMutex // guards machine and newer
	machine *state.Machine
	// newer is set when a newer release has written what comes next. Nothing is applied or saved after that.
	newer error

	watching sync.Mutex // guards watched; taken after mu
	// watched has a channel for each topic that somebody waits for; it is closed when that may have changed.
	watched map[topic]chan struct{}

	served *servingNews // guarded by mu; nil if nobody follows

	feed *state.Feed // guarded by mu; nil unless this coordinator leads

	bulletins *bulletins

	faults *fault.Plan // nil for none

	stopped chan struct{} // closed when newer is set
	raised  chan struct{} // holds a token when the format in force has been raised
}

// topic is a part of the state for whose changes somebody waits. So a thousand runs with a watcher each cost no more than a thousand looks
// into a map, and an entry wakes only whom it concerns.
type topic struct{ kind, name string }

var (
	aboutAnything    = topic{kind: "anything"}
	aboutRoom        = topic{kind: "room"} // processes that wait, and what nodes have free
	aboutMembers     = topic{kind: "members"}
	aboutDeployments = topic{kind: "deployments"}
	aboutServing     = topic{kind: "serving"} // what followServing tells of
	aboutSchedules   = topic{kind: "schedules"}
	aboutChildren    = topic{kind: "children"}
	aboutTimes       = topic{kind: "times"}
	aboutQuestions   = topic{kind: "questions"} // of deploy steps
	aboutAccess      = topic{kind: "access"}    // who may come in
)

func aboutRun(id string) topic    { return topic{"run", id} }
func aboutNode(name string) topic { return topic{"node", name} } // which tasks shall live there

// aboutTask is that of the run, the deployment or the pool to which a task belongs.
func aboutTask(id string) topic {
	run, rest, _ := strings.Cut(id, "/")
	if state.OfDeployment(id) {
		name, _, _ := strings.Cut(rest, "/")
		return topic{run, name}
	}
	return aboutRun(run)
}

func newStore() *store {
	return &store{
		machine: state.New(), watched: make(map[topic]chan struct{}),
		bulletins: newBulletins(), stopped: make(chan struct{}), raised: make(chan struct{}, 1),
	}
}

// view calls f with the state, which f must neither change nor keep.
func (s *store) view(f func(m *state.Machine)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	f(s.machine)
}

// watch is view for those who wait: the channel is closed when the topic may have changed since.
func (s *store) watch(about topic, f func(m *state.Machine)) (changed <-chan struct{}) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	f(s.machine)
	s.watching.Lock()
	defer s.watching.Unlock()
	if s.watched[about] == nil {
		s.watched[about] = make(chan struct{})
	}
	return s.watched[about]
}

// notify wakes those whom the last entry concerns. The caller holds mu.
func (s *store) notify(entry *weirv1.Entry, news []state.News) {
	changes := s.machine.Changes()
	s.watching.Lock()
	defer s.watching.Unlock()
	s.wake(aboutAnything)
	didChange := func(run string) bool {
		revision := s.machine.Revision(run)
		return revision == 0 || revision >= s.machine.Index()
	}
	for id := range changes.Runs {
		if didChange(id) {
			s.wake(aboutRun(id))
		}
	}
	for name := range changes.Nodes {
		s.wake(aboutNode(name))
	}
	for name := range changes.Deployments {
		s.wake(topic{"deployment", name})
	}
	for name := range changes.Pools {
		s.wake(topic{"pool", name})
	}
	s.served.add(changes, news)
	s.feed.Note(changes)
	s.bulletins.add(entry, changes, didChange)
	_, added := entry.GetCommand().(*weirv1.Entry_Coordinators)
	_, removed := entry.GetCommand().(*weirv1.Entry_RemoveCoordinator)
	for about, changed := range map[topic]bool{
		aboutDeployments: len(changes.Deployments) > 0, aboutSchedules: changes.Schedules, aboutRoom: changes.Room,
		aboutServing:  changes.Access || len(changes.Deployments)+len(changes.Pools)+len(changes.Models) > 0,
		aboutChildren: changes.Children, aboutTimes: changes.Times, aboutQuestions: changes.Questions || len(changes.Models) > 0, aboutMembers: added || removed,
		aboutAccess: changes.Access,
	} {
		if changed {
			s.wake(about)
		}
	}
}

// wake wakes those who wait for a topic. The caller holds watching.
func (s *store) wake(about topic) {
	if changed := s.watched[about]; changed != nil {
		close(changed)
		delete(s.watched, about)
	}
}

// Apply implements raft.FSM. It returns a state.Result.
func (s *store) Apply(log *raft.Log) any {
	entry := new(weirv1.Entry)
	if err := proto.Unmarshal(log.Data, entry); err != nil {
		entry = nil // refused by the machine, which counts it all the same
	}
	s.faults.At(fault.EntryCommitted, log.Index)
	defer s.faults.At(fault.EntryApplied, log.Index)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newer != nil {
		return state.Result{Err: s.newer}
	}
	before := s.machine.Format()
	result := s.machine.Apply(log.Index, entry)
	s.follow(before, result.Err)
	s.notify(entry, result.News)
	return result
}

// follow draws the conclusions from a change of format, or from one that this program does not know. The caller holds mu.
func (s *store) follow(before uint32, err error) {
	if errors.Is(err, state.ErrNewer) && s.newer == nil {
		s.newer = err
		close(s.stopped)
	}
	if s.machine.Format() > before {
		s.watching.Lock()
		s.wake(aboutServing)
		s.watching.Unlock()
		select {
		case s.raised <- struct{}{}:
		default: // told already
		}
	}
}

// Snapshot implements raft.FSM. Entries are applied while it is written.
func (s *store) Snapshot() (raft.FSMSnapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.newer != nil {
		return nil, s.newer
	}
	frozen, err := s.machine.Freeze()
	return snapshot{frozen, s.faults}, err
}

// freeze returns the state as it is, to be written while entries are applied.
func (s *store) freeze() (*state.Frozen, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.machine.Freeze()
}

// Restore implements raft.FSM.
func (s *store) Restore(r io.ReadCloser) error {
	defer r.Close() // was only read
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.machine.Format()
	if s.machine.Index() == 0 {
		before = state.Format // nothing older lies on the disk
	}
	err := s.machine.Restore(r)
	s.served.forget()
	s.bulletins.all()
	s.follow(before, err)
	s.watching.Lock()
	defer s.watching.Unlock()
	for about := range s.watched {
		s.wake(about)
	}
	return err
}

// snapshot is a state that is being written.
type snapshot struct {
	*state.Frozen
	faults *fault.Plan
}

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := s.WriteTo(sink); err != nil {
		_ = sink.Cancel() // the write has failed already
		return fmt.Errorf("write snapshot: %w", err)
	}
	s.faults.At(fault.SnapshotTaken, fault.Whenever)
	return sink.Close()
}

func (snapshot) Release() {}

// isNewer returns why this program cannot read on, or nil.
func (s *store) isNewer() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.newer
}
