// Package fsm adapts the pure state machine (coordinator/state) to Raft, and shares it between goroutines.
//
// Raft applies entries to a Store and takes snapshots of it. Everything else reads it with Store.View, or with
// Store.Watch to wait until a Topic changes. A Store shows all teams; API handlers read through leader.Term instead.
package fsm

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/changefeed"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/fault"
)

// Store lets raft change the state machine and others read it.
type Store struct {
	mu      sync.RWMutex // guards machine and newer
	machine *state.Machine
	// errNewer is set when a newer release has written what comes next. Nothing is applied or saved after that.
	errNewer error

	watching sync.Mutex // guards watched; taken after mu
	// watched has a channel for each topic that somebody waits for; it is closed when that may have changed.
	watched map[Topic]chan struct{}

	serving *ServingChanges // guarded by mu; nil if nobody follows

	queueFeed *state.Feed // guarded by mu; nil unless this coordinator leads

	feed *changefeed.Feed

	faults *fault.Plan // nil for none

	stopped      chan struct{} // closed when newer is set
	formatRaised chan struct{} // holds a token when the format in force has been raised
}

// Topic is a part of the state for whose changes somebody waits. So a thousand runs with a watcher each cost no more than a thousand looks
// into a map, and an entry wakes only whom it concerns.
type Topic struct{ kind, name string }

var (
	TopicAll         = Topic{kind: "anything"}
	TopicCapacity    = Topic{kind: "room"} // processes that wait, and what nodes have free
	TopicMembers     = Topic{kind: "members"}
	TopicDeployments = Topic{kind: "deployments"}
	TopicServing     = Topic{kind: "serving"} // what FollowServing tells of
	TopicSchedules   = Topic{kind: "schedules"}
	TopicChildren    = Topic{kind: "children"}
	TopicTimeouts    = Topic{kind: "times"}
	TopicDeploySteps = Topic{kind: "questions"} // of deploy steps
	TopicAccess      = Topic{kind: "access"}    // who may come in
)

// RunTopic returns the topic of one run.
func RunTopic(id string) Topic { return Topic{"run", id} }

// NodeTopic returns the topic of the tasks that should run on a node.
func NodeTopic(name string) Topic { return Topic{"node", name} }

// TaskTopic is that of the run, the deployment or the pool to which a task belongs.
func TaskTopic(id string) Topic {
	run, rest, _ := strings.Cut(id, "/")
	if state.OfDeployment(id) {
		name, _, _ := strings.Cut(rest, "/")
		return Topic{run, name}
	}
	return RunTopic(run)
}

// New returns an empty store that reports changes to feed. faults may be nil.
func New(feed *changefeed.Feed, faults *fault.Plan) *Store {
	return &Store{
		machine: state.New(), watched: make(map[Topic]chan struct{}),
		feed: feed, faults: faults, stopped: make(chan struct{}), formatRaised: make(chan struct{}, 1),
	}
}

// View calls f with the state, which f must neither change nor keep.
func (s *Store) View(f func(m *state.Machine)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	f(s.machine)
}

// Watch is view for those who wait: the channel is closed when the topic may have changed since.
func (s *Store) Watch(about Topic, f func(m *state.Machine)) (changed <-chan struct{}) {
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
func (s *Store) notify(entry *weirv1.Entry, news []state.News) {
	changes := s.machine.Changes()
	s.watching.Lock()
	defer s.watching.Unlock()
	s.wake(TopicAll)
	didChange := func(run string) bool {
		revision := s.machine.Revision(run)
		return revision == 0 || revision >= s.machine.Index()
	}
	for id := range changes.Runs {
		if didChange(id) {
			s.wake(RunTopic(id))
		}
	}
	for name := range changes.Nodes {
		s.wake(NodeTopic(name))
	}
	for name := range changes.Deployments {
		s.wake(Topic{"deployment", name})
	}
	for name := range changes.Pools {
		s.wake(Topic{"pool", name})
	}
	s.serving.Add(changes, news)
	s.queueFeed.Note(changes)
	s.feed.AddEntry(entry, changes, didChange)
	_, added := entry.GetCommand().(*weirv1.Entry_Coordinators)
	_, removed := entry.GetCommand().(*weirv1.Entry_RemoveCoordinator)
	for about, changed := range map[Topic]bool{
		TopicDeployments: len(changes.Deployments) > 0, TopicSchedules: changes.Schedules, TopicCapacity: changes.Room,
		TopicServing:  changes.Access || len(changes.Deployments)+len(changes.Pools)+len(changes.Models) > 0,
		TopicChildren: changes.Children, TopicTimeouts: changes.Times, TopicDeploySteps: changes.Questions || len(changes.Models) > 0, TopicMembers: added || removed,
		TopicAccess: changes.Access,
	} {
		if changed {
			s.wake(about)
		}
	}
}

// wake wakes those who wait for a topic. The caller holds watching.
func (s *Store) wake(about Topic) {
	if changed := s.watched[about]; changed != nil {
		close(changed)
		delete(s.watched, about)
	}
}

// Apply implements raft.FSM. It returns a state.Result.
func (s *Store) Apply(log *raft.Log) any {
	entry := new(weirv1.Entry)
	if err := proto.Unmarshal(log.Data, entry); err != nil {
		entry = nil // refused by the machine, which counts it all the same
	}
	s.faults.At(fault.EntryCommitted, log.Index)
	defer s.faults.At(fault.EntryApplied, log.Index)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.errNewer != nil {
		return state.Result{Err: s.errNewer}
	}
	before := s.machine.Format()
	result := s.machine.Apply(log.Index, entry)
	s.checkFormat(before, result.Err)
	s.notify(entry, result.News)
	return result
}

// checkFormat draws the conclusions from a change of format, or from one that this program does not know. The caller holds mu.
func (s *Store) checkFormat(before uint32, err error) {
	if errors.Is(err, state.ErrNewer) && s.errNewer == nil {
		s.errNewer = err
		close(s.stopped)
	}
	if s.machine.Format() > before {
		s.watching.Lock()
		s.wake(TopicServing)
		s.watching.Unlock()
		select {
		case s.formatRaised <- struct{}{}:
		default: // told already
		}
	}
}

// Snapshot implements raft.FSM. Entries are applied while it is written.
func (s *Store) Snapshot() (raft.FSMSnapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.errNewer != nil {
		return nil, s.errNewer
	}
	frozen, err := s.machine.Freeze()
	return Snapshot{frozen, s.faults}, err
}

// Freeze returns a copy of the state that can be written while entries are applied.
func (s *Store) Freeze() (frozen *state.Frozen, err error) {
	s.Exclusive(func(m *state.Machine) { frozen, err = m.Freeze() })
	return frozen, err
}

// Restore implements raft.FSM.
func (s *Store) Restore(r io.ReadCloser) error {
	defer r.Close() // was only read
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.machine.Format()
	if s.machine.Index() == 0 {
		before = state.Format // nothing older lies on the disk
	}
	err := s.machine.Restore(r)
	s.serving.invalidate()
	s.feed.NoteAll()
	s.checkFormat(before, err)
	s.watching.Lock()
	defer s.watching.Unlock()
	for about := range s.watched {
		s.wake(about)
	}
	return err
}

// Snapshot is a state that is being written.
type Snapshot struct {
	*state.Frozen
	faults *fault.Plan
}

func (s Snapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := s.WriteTo(sink); err != nil {
		_ = sink.Cancel() // the write has failed already
		return fmt.Errorf("write snapshot: %w", err)
	}
	s.faults.At(fault.SnapshotTaken, fault.Whenever)
	return sink.Close()
}

func (Snapshot) Release() {}

// NewerError returns why this program cannot read on, or nil.
func (s *Store) NewerError() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.errNewer
}

// FollowQueue returns a feed that hears of every entry until stop is called. Its reader holds the lock of view.
func (s *Store) FollowQueue() (feed *state.Feed, stop func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queueFeed = new(state.Feed)
	return s.queueFeed, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.queueFeed = nil
	}
}

// Wake wakes those who wait for a topic, although nothing has changed.
func (s *Store) Wake(about Topic) {
	s.watching.Lock()
	defer s.watching.Unlock()
	s.wake(about)
}

// Format returns the format in force.
func (s *Store) Format() (format uint32) {
	s.View(func(m *state.Machine) { format = m.Format() })
	return format
}

// Has reports whether a rule is in force. Ask before you propose what came with it: older coordinators would not understand.
func (s *Store) Has(rule state.Rule) (has bool) {
	s.View(func(m *state.Machine) { has = m.Has(rule) })
	return has
}

// Coordinators returns who the state says the coordinators are.
func (s *Store) Coordinators() (members []*weirv1.Coordinator) {
	s.View(func(m *state.Machine) { members = m.Coordinators() })
	return members
}

// RequiresTLS reports whether the cluster refuses plaintext connections from other machines.
func (s *Store) RequiresTLS() (only bool) {
	s.View(func(m *state.Machine) { only = m.OnlyTLS() })
	return only
}

// AddressesOf returns the API addresses of coordinators.
func AddressesOf(members []*weirv1.Coordinator) []string {
	addresses := make([]string, len(members))
	for i, member := range members {
		addresses[i] = member.Address
	}
	return addresses
}

// Exclusive is View with the write lock held, which state.Machine.Freeze requires.
func (s *Store) Exclusive(f func(m *state.Machine)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.machine)
}

// Stopped returns a channel that is closed when the store meets an entry of a newer release. See NewerError.
func (s *Store) Stopped() <-chan struct{} { return s.stopped }

// FormatRaised returns a channel that receives after the state format has been raised.
func (s *Store) FormatRaised() <-chan struct{} { return s.formatRaised }
