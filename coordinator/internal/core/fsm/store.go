// Package fsm adapts the pure state machine (state) to Raft, and shares it between goroutines.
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
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/snapshot"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/protobuf/proto"
)

// Store guards the state machine, which Raft writes and all other goroutines read.
type Store struct {
	mu      sync.RWMutex // guards machine and errNewer
	machine *state.Machine
	// errNewer is set on reading an entry or snapshot of a newer release. Nothing is applied or saved after that.
	errNewer error

	watchMu sync.Mutex // guards watchers; acquired after mu
	// watchers has a channel for each topic with waiters, which is closed when the topic may have changed.
	watchers map[Topic]chan struct{}

	serving *ServingChanges // guarded by mu; nil until FollowServing is called

	queueFeed *state.Feed // guarded by mu; nil unless this coordinator leads

	hashing hashing // guarded by mu

	feed *changefeed.Feed

	faults *fault.Plan // may be nil

	stopped      chan struct{} // closed when errNewer is set
	formatRaised chan struct{} // signals that the state format was raised
	converted    chan struct{} // see Converted
	convertOnce  sync.Once
}

// Topic is a part of the state that can be watched. An entry wakes only the watchers of the topics that it affects, at
// the cost of one map lookup each, so thousands of watchers are cheap.
type Topic struct{ kind, name string }

var (
	TopicAll         = Topic{kind: "anything"}
	TopicCapacity    = Topic{kind: "capacity"} // waiting tasks and free node capacity
	TopicMembers     = Topic{kind: "members"}
	TopicDeployments = Topic{kind: "deployments"}
	TopicServing     = Topic{kind: "serving"} // the changes in ServingChanges
	TopicSchedules   = Topic{kind: "schedules"}
	TopicChildren    = Topic{kind: "children"}
	TopicTurns       = Topic{kind: "turns"}
	TopicTimeouts    = Topic{kind: "times"}
	TopicDeploySteps = Topic{kind: "deploy steps"} // deploy steps that wait for the leader
	TopicOutboxes    = Topic{kind: "outboxes"}
	TopicAccess      = Topic{kind: "access"} // users, tokens and trust
)

// RunTopic returns the topic of one run.
func RunTopic(id string) Topic { return Topic{"run", id} }

// NodeTopic returns the topic of the tasks that should run on a node.
func NodeTopic(name string) Topic { return Topic{"node", name} }

// TaskTopic returns the topic of the configuration of a task. All tasks of a run, deployment or pool share it.
func TaskTopic(id string) Topic {
	run, rest, _ := strings.Cut(id, "/")
	if stateview.IsServing(id) {
		name, _, _ := strings.Cut(rest, "/")
		return Topic{run, name}
	}
	return tasksTopic(run)
}

func tasksTopic(run string) Topic { return Topic{"tasks", run} }

// New returns an empty store that reports changes to feed. faults may be nil.
func New(feed *changefeed.Feed, faults *fault.Plan) *Store {
	return &Store{
		machine: state.New(), watchers: make(map[Topic]chan struct{}),
		feed: feed, faults: faults, stopped: make(chan struct{}), formatRaised: make(chan struct{}, 1), converted: make(chan struct{}),
	}
}

// View calls f with the state under the read lock. f must not modify or retain it.
func (s *Store) View(f func(m *state.Machine)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	f(s.machine)
}

// Watch is like View, and also returns a channel that is closed when the topic may have changed since f ran.
func (s *Store) Watch(topic Topic, f func(m *state.Machine)) (changed <-chan struct{}) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	f(s.machine)
	s.watchMu.Lock()
	defer s.watchMu.Unlock()
	if s.watchers[topic] == nil {
		s.watchers[topic] = make(chan struct{})
	}
	return s.watchers[topic]
}

// wakeAllEvery is the number of entries after which all watchers are woken. Watchers leave without notice, and no entry
// affects an archived run or a removed deployment, so the channels of such topics would otherwise stay forever. Live
// watchers register again. With 10,000 of them, that costs less than one wakeup per entry.
const wakeAllEvery = 1 << 14

// notify wakes the watchers that the last entry affects. The caller holds mu.
func (s *Store) notify(entry *weirv1.Entry, events []state.RunEvent) {
	changes := s.machine.Changes()
	s.watchMu.Lock()
	defer s.watchMu.Unlock()
	if s.machine.Index()%wakeAllEvery == 0 {
		s.wakeAll()
	}
	s.wake(TopicAll)
	didChange := func(run string) bool {
		revision := s.machine.Revision(run)
		return revision == 0 || revision >= s.machine.Index()
	}
	for id := range changes.Runs {
		if didChange(id) {
			s.wake(RunTopic(id))
			if id != changes.Starting {
				s.wake(tasksTopic(id))
			}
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
	s.serving.Add(changes, events)
	s.queueFeed.Note(changes)
	s.feed.AddEntry(entry, changes, didChange)
	_, added := entry.GetCommand().(*weirv1.Entry_Coordinators)
	_, removed := entry.GetCommand().(*weirv1.Entry_RemoveCoordinator)
	for topic, changed := range map[Topic]bool{
		TopicDeployments: len(changes.Deployments) > 0, TopicSchedules: changes.Schedules, TopicCapacity: changes.Capacity,
		TopicServing:  changes.Access || len(changes.Deployments)+len(changes.Pools)+len(changes.Models) > 0,
		TopicChildren: changes.Children, TopicTurns: changes.Turns, TopicTimeouts: changes.Deadlines,
		TopicDeploySteps: changes.DeployChecks || len(changes.Models) > 0, TopicMembers: added || removed,
		TopicAccess: changes.Access, TopicOutboxes: changes.Outboxes,
	} {
		if changed {
			s.wake(topic)
		}
	}
}

// wake wakes the watchers of a topic. The caller holds watchMu.
func (s *Store) wake(topic Topic) {
	if changed := s.watchers[topic]; changed != nil {
		close(changed)
		delete(s.watchers, topic)
	}
}

// wakeAll wakes the watchers of every topic. The caller holds watchMu.
func (s *Store) wakeAll() {
	for topic := range s.watchers {
		s.wake(topic)
	}
}

// Apply implements raft.FSM. It returns a state.Result.
func (s *Store) Apply(log *raft.Log) any {
	entry := new(weirv1.Entry)
	if err := proto.Unmarshal(log.Data, entry); err != nil {
		entry = nil // The machine rejects it, but still advances its index.
	}
	s.faults.At(fault.EntryCommitted, log.Index)
	defer s.faults.At(fault.EntryApplied, log.Index)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.errNewer != nil {
		return state.Result{Err: s.errNewer}
	}
	prevFormat := s.machine.Format()
	result := s.machine.Apply(log.Index, entry)
	s.checkFormat(prevFormat, result.Err)
	s.notify(entry, result.Events)
	if entry.GetHashState() != nil && result.Err == nil {
		s.freezeForHashing(log.Index)
	}
	return result
}

// checkFormat signals a raised state format, and stops the store on an unknown one. The caller holds mu.
func (s *Store) checkFormat(before uint32, err error) {
	if errors.Is(err, state.ErrNewer) && s.errNewer == nil {
		s.errNewer = err
		close(s.stopped)
	}
	if s.machine.Format() > before {
		s.watchMu.Lock()
		s.wake(TopicServing)
		s.watchMu.Unlock()
		wait.Notify(s.formatRaised)
	}
}

// Snapshot implements raft.FSM. Entries can be applied while the snapshot is written.
func (s *Store) Snapshot() (raft.FSMSnapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.errNewer != nil {
		return nil, s.errNewer
	}
	format := s.machine.Format()
	frozen, err := s.machine.Freeze()
	return Snapshot{frozen, s.faults, func() { s.noteSnapshot(format) }}, err
}

// Freeze returns a copy of the state that can be written while entries are applied.
func (s *Store) Freeze() (frozen *snapshot.Frozen, err error) {
	s.Exclusive(func(m *state.Machine) { frozen, err = m.Freeze() })
	return frozen, err
}

// Restore implements raft.FSM.
func (s *Store) Restore(r io.ReadCloser) error {
	defer r.Close() // read only
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.machine.Format()
	if s.machine.Index() == 0 {
		before = state.Format // At startup there is no older format on disk to replace.
	}
	err := s.machine.Restore(r)
	if err == nil {
		s.noteSnapshot(s.machine.Format())
	}
	s.serving.invalidate()
	s.feed.NoteAll()
	s.checkFormat(before, err)
	s.watchMu.Lock()
	defer s.watchMu.Unlock()
	s.wakeAll()
	return err
}

// Snapshot implements raft.FSMSnapshot for a frozen state.
type Snapshot struct {
	*snapshot.Frozen
	faults   *fault.Plan
	onStored func() // may be nil
}

func (s Snapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := s.WriteTo(sink); err != nil {
		_ = sink.Cancel() // the write has failed already
		return fmt.Errorf("write snapshot: %w", err)
	}
	s.faults.At(fault.SnapshotTaken, fault.LatestVersion)
	err := sink.Close()
	if err == nil && s.onStored != nil {
		s.onStored()
	}
	return err
}

func (Snapshot) Release() {}

// noteSnapshot records that a snapshot of this format is stored.
func (s *Store) noteSnapshot(format uint32) {
	if format >= state.OldestFormat {
		s.convertOnce.Do(func() { close(s.converted) })
	}
}

// Converted returns a channel that is closed once a snapshot of state.OldestFormat or a later format is stored.
func (s *Store) Converted() <-chan struct{} { return s.converted }

// NewerError returns the error that stopped the store at data of a newer release, or nil.
func (s *Store) NewerError() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.errNewer
}

// FollowQueue returns a feed that records every entry until stop is called. Read it only inside View or Watch.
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

// Wake wakes the watchers of a topic without a state change.
func (s *Store) Wake(topic Topic) {
	s.watchMu.Lock()
	defer s.watchMu.Unlock()
	s.wake(topic)
}

// Format returns the current state format.
func (s *Store) Format() (format uint32) {
	s.View(func(m *state.Machine) { format = m.Format() })
	return format
}

// Has reports whether a rule is in effect. Check it before proposing an entry that older coordinators cannot apply.
func (s *Store) Has(rule rules.Rule) (has bool) {
	s.View(func(m *state.Machine) { has = m.Has(rule) })
	return has
}

// Coordinators returns the cluster members according to the state.
func (s *Store) Coordinators() (members []*weirv1.Coordinator) {
	s.View(func(m *state.Machine) { members = m.Coordinators() })
	return members
}

// RequiresTLS reports whether the cluster refuses plaintext connections from other machines.
func (s *Store) RequiresTLS() (required bool) {
	s.View(func(m *state.Machine) { required = m.Directory().OnlyTLS() })
	return required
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
