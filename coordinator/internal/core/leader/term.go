// Package leader defines Term, the handle through which the leader's loops and API handlers read and change the cluster.
//
// A Term is valid for one period of leadership. Background loops get the Term that New returns, which sees all teams. An
// API handler gets the result of Term.For: its View, Watch, Read and Archive show only the caller's teams, and its Execute
// refuses entries for what the caller may not change. A handler therefore cannot forget the check. ViewAll and Unscoped
// bypass it, and each use must keep other teams' data out of its response.
//
// Term holds no state of any loop or handler. A component that needs another receives it in its constructor.
package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/alarm"
	"github.com/weir-ml/weir/coordinator/internal/core/clock"
	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/coordinator/internal/core/progress"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/runs"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Config has the settings that loops and handlers read. The fields are those of coordinator.Config and
// coordinator.Network; Address is this coordinator's own.
type Config struct {
	ID, Address, Directory, Profile string
	Storage, Numerics, Version      string
	Credentials                     map[string]string
	Development, KeepsOutputs       bool
	Lease, Keep                     time.Duration
	Faults                          *fault.Plan
	Dial                            func(ctx context.Context, address string) (net.Conn, error)
}

// Deps are the parts of a coordinator that a Term builds on. Tests may omit those that they do not use.
type Deps struct {
	Node       *consensus.Node
	Alarms     *alarm.Set
	Clock      *clock.Guard
	Store      *fsm.Store
	Keyring    *keyring.Ring
	Blobs      *blob.Watched
	Archive    *runs.Archive
	LogArchive *logarchive.Shipper // nil without a blob store
	Progress   *progress.Tracker
	Logger     *slog.Logger
}

// Term is one period of leadership, as seen by the leader itself, by a team or by a caller. It is immutable and safe for
// concurrent use.
type Term struct {
	*termState
	teams        rbac.Teams    // visible teams; nil for all
	archive      *runs.Archive // limited to teams
	team         string
	caller       *rbac.Caller
	requiredRole rbac.Role // the role that the call requires in the team whose resources it changes
}

// termState is common to all views of a term.
type termState struct {
	ctx      context.Context
	cfg      Config
	deps     Deps
	streams  *streamScope
	runLock  wait.Mutex // see LockRuns
	outdated sync.Map   // see NoteOutdatedServer
}

// New returns the unscoped view of a term that ends with ctx.
func New(ctx context.Context, cfg Config, deps Deps) *Term {
	return &Term{termState: &termState{ctx: ctx, cfg: cfg, deps: deps, streams: newStreamScope(ctx), runLock: make(wait.Mutex, 1)}, archive: deps.Archive}
}

// Unscoped returns the leader's own view, which sees all teams and has no caller.
func (t *Term) Unscoped() *Term { return &Term{termState: t.termState, archive: t.deps.Archive} }

// For returns the view of a caller whose call requires the given role.
func (t *Term) For(caller rbac.Caller, role rbac.Role) *Term {
	view := t.Unscoped().WithTeams(caller.VisibleTeams())
	view.team, view.caller, view.requiredRole = caller.Team, &caller, role
	return view
}

// ForTeam returns the view for work that the leader does on behalf of a team. It returns t if team is empty.
func (t *Term) ForTeam(team string) *Term {
	if team == "" {
		return t
	}
	view := t.Unscoped().WithTeams(rbac.Teams{team})
	view.team = team
	return view
}

// WithTeams returns a copy of t that sees the given teams; nil means all.
func (t Term) WithTeams(teams rbac.Teams) *Term {
	t.teams = teams
	if t.archive != nil {
		t.archive = t.archive.For(teams)
	}
	return &t
}

// Teams returns the visible teams; nil means all.
func (t *Term) Teams() rbac.Teams { return t.teams }

// Team returns the team that owns what is created through t. It is empty for the leader itself, and for a caller who has
// several teams and named none.
func (t *Term) Team() string { return t.team }

// Caller returns the user who made the call, or nil if the leader acts for itself.
func (t *Term) Caller() *rbac.Caller { return t.caller }

// Context returns a context that ends with the term.
func (t *Term) Context() context.Context { return t.ctx }

// Config returns the coordinator's settings.
func (t *Term) Config() Config { return t.cfg }

// Logger returns the coordinator's logger.
func (t *Term) Logger() *slog.Logger { return t.deps.Logger }

// Alarms returns the conditions that need an operator.
func (t *Term) Alarms() *alarm.Set { return t.deps.Alarms }

// Clock returns the source of the time for decisions that cannot be undone.
func (t *Term) Clock() *clock.Guard { return t.deps.Clock }

// Keyring returns the cluster secrets.
func (t *Term) Keyring() *keyring.Ring { return t.deps.Keyring }

// Blobs returns the blob store, which is not limited to any team. Its Store is nil in some tests.
func (t *Term) Blobs() *blob.Watched { return t.deps.Blobs }

// Archive returns the finished runs of the visible teams.
func (t *Term) Archive() *runs.Archive { return t.archive }

// LogArchive returns the shipper that copies the Raft log to the blob store, or nil without a blob store.
func (t *Term) LogArchive() *logarchive.Shipper { return t.deps.LogArchive }

// Number returns the current Raft term.
func (t *Term) Number() uint64 { return t.deps.Node.Raft().CurrentTerm() }

// Slack returns the time by which failure detectors extend their timeouts (L8).
func (t *Term) Slack() time.Duration { return t.deps.Node.Slack() }

// Go runs f in a goroutine that may outlive its caller. f must return when the term ends.
func (t *Term) Go(f func()) { t.deps.Node.Go(f) }

// View calls f with the state of the visible teams. f must not modify or retain the state, and must not block.
func (t *Term) View(f func(m *state.Machine)) { t.ViewAll(func(m *state.Machine) { f(t.Scope(m)) }) }

// ViewAll is View with the state of all teams.
func (t *Term) ViewAll(f func(m *state.Machine)) { t.deps.Store.View(f) }

// Watch is View, and also returns a channel that is closed when topic may have changed since.
func (t *Term) Watch(topic fsm.Topic, f func(m *state.Machine)) (changed <-chan struct{}) {
	return t.deps.Store.Watch(topic, func(m *state.Machine) { f(t.Scope(m)) })
}

// Scope limits the state that ViewAll provides to the visible teams.
func (t *Term) Scope(m *state.Machine) *state.Machine {
	if t.teams == nil {
		return m
	}
	return m.For(t.teams)
}

// Format returns the state format in force.
func (t *Term) Format() uint32 { return t.deps.Store.Format() }

// Has reports whether a rule is in force. Check it before proposing an entry that older coordinators would not understand.
func (t *Term) Has(rule rules.Rule) bool { return t.deps.Store.Has(rule) }

// LockRuns acquires the lock that keeps a finished run from being resumed while its files are deleted.
func (t *Term) LockRuns(ctx context.Context) (unlock func(), err error) { return t.runLock.Lock(ctx) }

// NoteOutdatedServer records a connected serving process that lacks an edition, until forget is called.
func (t *Term) NoteOutdatedServer(taskID string, lacks edition.Edition) (forget func()) {
	t.outdated.Store(&taskID, lacks) // Keying by pointer keeps the sessions of one task apart.
	return func() { t.outdated.Delete(&taskID) }
}

// OutdatedServers returns the recorded serving processes that lack an edition.
func (t *Term) OutdatedServers(needed edition.Edition) (taskIDs []string) {
	for id, lacks := range t.outdated.Range {
		if needed.Has(lacks.(edition.Edition)) {
			taskIDs = append(taskIDs, *id.(*string))
		}
	}
	return taskIDs
}

// ReconnectStreams ends the calls of all agents and tasks, which then reconnect.
func (t *Term) ReconnectStreams() { t.streams.renew(t.ctx) }

// AwaitRule is like Has, but waits briefly for the rule, because the leader needs a moment to raise the format.
func (t *Term) AwaitRule(ctx context.Context, rule rules.Rule) bool {
	for end := time.Now().Add(2 * consensus.FormatInterval); !t.Has(rule) && ctx.Err() == nil && time.Now().Before(end); {
		wait.Until(ctx, nil, time.Now().Add(consensus.FormatInterval/100))
	}
	return t.Has(rule)
}

// RequireRule returns a FailedPrecondition error unless a rule is in force, which requires all coordinators to support
// it.
func (t *Term) RequireRule(ctx context.Context, rule rules.Rule) error {
	if !t.AwaitRule(ctx, rule) {
		return status.Error(codes.FailedPrecondition, "this feature requires the newest release of Weir on all coordinators; upgrade them")
	}
	return nil
}

// RequireFeature is state.Machine.CheckFeature after a brief wait for the rule. It returns a gRPC status.
func (t *Term) RequireFeature(ctx context.Context, feature string, rule rules.Rule, e edition.Edition) (err error) {
	t.AwaitRule(ctx, rule)
	t.View(func(m *state.Machine) { err = m.CheckFeature(feature, rule, e) })
	if err != nil {
		return featureError{status.New(codes.FailedPrecondition, err.Error())}
	}
	return nil
}

// featureError is a status whose text can be part of another message.
type featureError struct{ status *status.Status }

func (e featureError) Error() string              { return e.status.Message() }
func (e featureError) GRPCStatus() *status.Status { return e.status }

// Edition returns the edition for new runs. It is the newest that every connected node supports, so that runs stay
// schedulable during a rolling upgrade.
func (t *Term) Edition() (e edition.Edition) {
	t.View(func(m *state.Machine) { e = m.Edition() })
	return e
}

// Read is a linearizable View: it confirms leadership with a quorum before it calls f.
func (t *Term) Read(ctx context.Context, f func(m *state.Machine)) error {
	if err := t.deps.Node.VerifyLeader(ctx); err != nil {
		return fmt.Errorf("verify leadership: %w", err)
	}
	t.View(f)
	return nil
}

// IsConfirmed reports whether a quorum confirms that the term continues. Only then is a refusal that rests on an earlier
// View final, because the state of a deposed leader lacks what its successor has added.
func (t *Term) IsConfirmed() bool {
	ctx, cancel := context.WithTimeout(t.Context(), consensus.RPCTimeout)
	defer cancel()
	return t.deps.Node.VerifyLeader(ctx) == nil && ctx.Err() == nil
}

// streamScope holds the context that bounds the streams of agents and tasks. It is renewed when the set of coordinators
// changes, which makes them reconnect and learn the new addresses.
type streamScope struct {
	mu     sync.Mutex // guards the fields below
	ctx    context.Context
	cancel context.CancelCauseFunc
}

// renew cancels all current streams and derives a new context from ctx, the context of the term.
func (s *streamScope) renew(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cancel(consensus.ErrTermEnded)
	s.ctx, s.cancel = context.WithCancelCause(ctx)
}

func (s *streamScope) context() context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ctx
}

func newStreamScope(ctx context.Context) *streamScope {
	s := &streamScope{cancel: func(error) {}}
	s.renew(ctx)
	return s
}

// Bind returns a child of parent that is canceled when the term ends. Unless isUser is set, ReconnectStreams cancels it
// too.
func (t *Term) Bind(parent context.Context, isUser bool) (context.Context, context.CancelFunc) {
	scopeCtx := t.Context()
	if !isUser {
		scopeCtx = t.streams.context()
	}
	ctx, cancel := context.WithCancelCause(parent)
	stop := context.AfterFunc(scopeCtx, func() { cancel(consensus.ErrTermEnded) })
	return ctx, func() { stop(); cancel(nil) }
}

// LogArchiveStatus returns the lag and problem of the log archive; zero without a blob store.
func (t *Term) LogArchiveStatus() logarchive.Status {
	if t.LogArchive() == nil {
		return logarchive.Status{}
	}
	return t.LogArchive().Status()
}

// Query is Term.Read for a function that returns a result or an error.
func Query[T any](ctx context.Context, t *Term, f func(m *state.Machine) (T, error)) (result T, err error) {
	if readErr := t.Read(ctx, func(m *state.Machine) { result, err = f(m) }); readErr != nil {
		return result, readErr
	}
	return result, err
}

// Execute commits an entry and returns the error of either the log or the state machine.
func (t *Term) Execute(ctx context.Context, entry *weirv1.Entry) (state.Result, error) {
	if err := t.assignTeam(entry); err != nil {
		return state.Result{}, err
	}
	t.awaitFirstReservation(ctx, entry)
	result, err := t.Propose(ctx, entry)
	if err != nil {
		return result, err
	}
	return result, t.SuggestTeam(result.Err)
}

// Commit is Execute for callers that need no result.
func (t *Term) Commit(ctx context.Context, entry *weirv1.Entry) error {
	_, err := t.Execute(ctx, entry)
	return err
}

// Propose commits an entry without checking the caller's permissions, and adds the training progress that only the leader
// knows. The returned error comes from the log; an error from the state machine is in the result. API handlers use
// Execute.
func (t *Term) Propose(ctx context.Context, entry *weirv1.Entry) (state.Result, error) {
	t.attachProgress(entry)
	return t.deps.Node.Propose(ctx, entry)
}

// ProposeAll is Propose for several entries, which are applied in order.
func (t *Term) ProposeAll(ctx context.Context, entries []*weirv1.Entry) ([]state.Result, error) {
	for _, entry := range entries {
		t.attachProgress(entry)
	}
	return t.deps.Node.ProposeAll(ctx, entries)
}

// attachProgress adds to an entry the progress of each training job that may lose a process when the entry is applied.
// Progress exists only in the leader's memory, and the state machine needs it for restart limits.
func (t *Term) attachProgress(entry *weirv1.Entry) {
	var lost []string
	switch command := entry.Command.(type) {
	case *weirv1.Entry_TaskStatus:
		if command.TaskStatus.GetState() != weirv1.TaskState_TASK_STATE_RUNNING {
			lost = []string{command.TaskStatus.GetTaskId()}
		}
	case *weirv1.Entry_Placements: // A placement may replace a process on a disconnected node.
		for _, p := range command.Placements.GetPlacements() {
			lost = append(lost, p.GetTaskId())
		}
	}
	added := make(map[string]bool)
	for _, id := range lost {
		if reached := t.deps.Progress.Reached(id); reached != nil && !added[reached.Training] {
			added[reached.Training] = true
			entry.Reached = append(entry.Reached, reached)
		}
	}
}

// awaitFirstReservation delays the first run of a new cluster until the log archive has tried to reserve run numbers. The
// cluster thus skips the run numbers that other clusters have used in the same store (LA3).
func (t *Term) awaitFirstReservation(ctx context.Context, entry *weirv1.Entry) {
	if entry.GetSubmit() == nil || t.LogArchive() == nil {
		return
	}
	var isNewCluster bool
	t.View(func(m *state.Machine) { isNewCluster = m.LastRunNumber() == 0 && m.LogArchive().GetRunLimit() == 0 })
	if isNewCluster {
		wait.Until(ctx, t.LogArchive().Attempted(), time.Now().Add(ArchiveTimeout))
	}
}

// ArchiveTimeout bounds how long a call waits for the log archive. The call succeeds either way.
const ArchiveTimeout = 2 * time.Second

// assignTeam checks the caller's permissions and sets entry.Team: to the owner of the resources that the entry names,
// or else to the caller's team. The state machine rejects the entry if the owner changes before it is applied.
func (t *Term) assignTeam(entry *weirv1.Entry) error {
	if t.caller == nil {
		return nil
	}
	team := ""
	for _, resource := range access.Objects(entry) {
		owner, err := t.ownerOf(resource, entry)
		if err != nil {
			return err
		}
		if owner.Team == "" {
			continue // The resource is new, or the state machine will report it as not found.
		}
		if err := t.MayChange(resource, owner); err != nil {
			return status.Error(codes.PermissionDenied, err.Error())
		}
		if team != "" && owner.Team != team {
			return status.Errorf(codes.InvalidArgument, "%s belongs to team %s, but other items in this request belong to team %s; send one request per team",
				resource.Name, owner.Team, team)
		}
		team = owner.Team
	}
	_, isSubmit := entry.GetCommand().(*weirv1.Entry_Submit)
	entry.Team = cmp.Or(team, t.team)
	if entry.Team == "" && (isSubmit || len(access.Objects(entry)) > 0) {
		return status.Error(codes.PermissionDenied, t.caller.Require(rbac.Submitter, "").Error())
	}
	return nil
}

// ownerOf returns the owner of a resource that an entry names. It returns an error if the owner is a team that the
// caller cannot see: the resource is then read-only if shared, and otherwise hidden, although its name stays reserved.
func (t *Term) ownerOf(resource access.Object, entry *weirv1.Entry) (owner access.Owner, err error) {
	t.ViewAll(func(m *state.Machine) {
		owner = m.Owner(resource, entry)
		switch {
		case owner.Team == "" || t.teams.Has(owner.Team):
		case t.Scope(m).IsVisible(resource.Kind, resource.Name):
			err = status.Errorf(codes.PermissionDenied, "%s belongs to team %s, which shares it read-only", resource.Name, owner.Team)
		default:
			err = access.CrossTeamError(resource)
		}
	})
	return owner, err
}

// MayChange returns an error if the caller may not change a resource with this owner.
func (t *Term) MayChange(resource access.Object, owner access.Owner) error {
	if t.requiredRole == rbac.Submitter && !resource.Create && (resource.Kind == access.KindRun || resource.Kind == access.KindSchedule) {
		if t.caller.CanModify(owner.Team, owner.User) {
			return nil
		}
		if t.caller.HasRole(rbac.Submitter, owner.Team) {
			return fmt.Errorf("%s owns this %s; changing it requires the operator role in team %s",
				cmp.Or(owner.User, "another user"), resource.Kind, owner.Team)
		}
	}
	return t.caller.Require(t.requiredRole, owner.Team)
}

// SuggestTeam adds the nearest name that the caller may see to the error for an unknown team. Other errors are unchanged.
func (t *Term) SuggestTeam(err error) error {
	var unknown *access.UnknownTeamError
	if t.caller == nil || !errors.As(err, &unknown) {
		return err
	}
	suggested := &access.UnknownTeamError{Name: unknown.Name}
	t.ViewAll(func(m *state.Machine) { suggested.Nearest = m.NearestTeam(unknown.Name, *t.caller) })
	return suggested
}

// UserError converts a state machine error to a gRPC status with a message for users. A stale request becomes Aborted,
// which may be retried.
func UserError(err error) error {
	for _, reason := range []struct {
		sentinel error
		code     codes.Code
	}{{rules.ErrNotFound, codes.NotFound}, {rules.ErrStale, codes.Aborted}, {rules.ErrInvalid, codes.FailedPrecondition}} {
		if errors.Is(err, reason.sentinel) {
			message := strings.ReplaceAll(err.Error(), reason.sentinel.Error()+": ", "")
			if strings.HasPrefix(message, "deployment \"") {
				message += " not found; list deployments with 'weir deployment ls'"
			}
			return status.Error(reason.code, message)
		}
	}
	return err
}
