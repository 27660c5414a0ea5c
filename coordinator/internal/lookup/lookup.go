// Package lookup finds runs wherever they are: in the replicated state while they are active or recent, and in the archive
// afterwards. It adds what only the leader knows, namely why steps wait and the latest logged metrics, and it brings an
// archived run back into the state when an entry changes it.
//
// A Finder exists once per term. Finder.For binds it to a leader.Term, and the resulting View finds only the runs that the
// Term shows.
package lookup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/oklog/ulid/v2"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/core/progress"
	"github.com/weir-ml/weir/coordinator/internal/history"
	"github.com/weir-ml/weir/coordinator/mlflow"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/job/hyperparams"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/runs"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Finder holds what all lookups of a term share. It is safe for concurrent use.
type Finder struct {
	blockedReasons  *progress.BlockedReasons
	stepMetrics     *series.Cache
	histories       *history.Store
	hyperparameters hyperparams.Loader

	mu sync.Mutex // guards the fields below
	// unsettled holds the runs whose latest logged values may be missing from the state, each with its number of writes.
	unsettled map[string]uint64
	// unindexed holds the runs whose latest logged values are missing from the index.
	unindexed map[string]bool
}

// NewFinder returns the finder for a term. stepMetrics caches the metrics of steps, and histories caches the metrics that
// programs log.
func NewFinder(t *leader.Term, blocked *progress.BlockedReasons, stepMetrics *series.Cache, histories *history.Store) *Finder {
	f := &Finder{blockedReasons: blocked, stepMetrics: stepMetrics, histories: histories, unsettled: make(map[string]uint64), unindexed: make(map[string]bool)}
	t.View(func(m *state.Machine) { // An earlier leader may have received values that it did not commit.
		for _, id := range m.LoggedRuns() {
			f.NoteLogged(id)
		}
	})
	return f
}

// View finds the runs that one leader.Term shows.
type View struct {
	term   *leader.Term
	finder *Finder
}

// For returns the view of t.
func (f *Finder) For(t *leader.Term) View { return View{t, f} }

// Find returns a run with the wait reasons of its steps. name is an id, a unique id prefix, a run number, or "last" for
// the caller's most recent run.
func (v View) Find(ctx context.Context, name string) (*weirv1.Run, error) {
	if err := v.term.Read(ctx, func(*state.Machine) {}); err != nil {
		return nil, err
	}
	id, err := v.resolve(ctx, name, auth.CallOf(ctx).User)
	if err != nil {
		return nil, err
	}
	return v.Load(ctx, id)
}

// FindAll is Find for several names, with one read of the archive. If a name fails, its run is nil and its error is in
// errs.
func (v View) FindAll(ctx context.Context, names []string) (found []*weirv1.Run, errs []error, err error) {
	if err := v.term.Read(ctx, func(*state.Machine) {}); err != nil {
		return nil, nil, err
	}
	errs = make([]error, len(names))
	ids := make([]string, len(names))
	for i, name := range names {
		ids[i], errs[i] = v.resolve(ctx, name, auth.CallOf(ctx).User)
	}
	found, err = v.LoadAll(ctx, ids, errs)
	return found, errs, err
}

// LoadAll is Load for several ids, with one read of the archive. If an id fails, its run is nil and its error is stored
// in errs. Empty ids are skipped.
func (v View) LoadAll(ctx context.Context, ids []string, errs []error) ([]*weirv1.Run, error) {
	found := make([]*weirv1.Run, len(ids))
	var archived []string
	for i, id := range ids {
		if id == "" {
			continue
		}
		if found[i], _, errs[i] = v.Live(id); errors.Is(errs[i], rules.ErrNotFound) {
			archived = append(archived, id)
		}
	}
	if len(archived) == 0 {
		return found, v.AddLatestMetrics(ctx, found...)
	}
	records, err := v.term.Archive().Records(ctx, archived)
	if err != nil {
		return nil, err
	}
	for i, id := range ids {
		if found[i] != nil || id == "" {
			continue
		}
		found[i], errs[i] = records[id].GetRun(), nil
		if found[i] == nil { // It was archived or restored concurrently.
			found[i], errs[i] = v.Load(ctx, id)
		}
	}
	return found, v.AddLatestMetrics(ctx, found...)
}

// Reload is Load with the term's context. It is for callers that have just committed an entry, which makes the read
// linearizable.
func (v View) Reload(id string) (run *weirv1.Run, err error) { return v.Load(v.term.Context(), id) }

// Load returns a run by its id, from the state or the archive. It does not verify leadership.
func (v View) Load(ctx context.Context, id string) (*weirv1.Run, error) {
	for {
		run, head, err := v.Live(id)
		if err == nil {
			err = v.AddLatestMetrics(ctx, run)
		}
		if !errors.Is(err, rules.ErrNotFound) {
			return run, err
		}
		record, err := v.Record(ctx, head, id)
		if err == nil {
			return record.Run, v.AddLatestMetrics(ctx, record.Run)
		}
		if _, now, _ := v.Live(id); !errors.Is(err, rules.ErrNotFound) || now == head {
			return nil, err
		}
		// The run was archived or restored concurrently; retry.
	}
}

// Live returns a run from the state, and the head of the archive.
func (v View) Live(id string) (run *weirv1.Run, head runs.Head, err error) {
	v.term.View(func(m *state.Machine) {
		head.Number, head.Digest = m.Archive()
		run, err = v.WithReasons(m, id)
	})
	return run, head, err
}

// WithReasons returns m.FindRun(id) with the reasons why its steps are blocked, which only the leader knows.
func (v View) WithReasons(m *state.Machine, id string) (*weirv1.Run, error) {
	run, err := m.FindRun(id)
	if err == nil {
		blocked := v.finder.blockedReasons.Current()
		blocked.Store = v.term.Blobs().BlockedReason()
		stateview.Explain(m, run, blocked)
	}
	return run, err
}

// hyperparametersTimeout bounds how long an outage of the blob store delays a call that can do without hyperparameters.
const hyperparametersTimeout = 5 * time.Second

// AddHyperparameters adds the values that scripts have recorded to runs, which must be copies. Archived runs already have them.
func (v View) AddHyperparameters(ctx context.Context, found ...*weirv1.Run) error {
	ctx, cancel := context.WithTimeout(ctx, hyperparametersTimeout)
	defer cancel()
	return v.finder.hyperparameters.Fill(ctx, cas.New(v.term.Blobs()), found...)
}

// Checkpoints returns the checkpoints of a live or archived run, or those of all live runs if id is empty.
func (v View) Checkpoints(ctx context.Context, id string) (checkpoints []*weirv1.Checkpoint, err error) {
	if err := v.term.Read(ctx, func(m *state.Machine) { checkpoints = m.Checkpoints(id) }); err != nil || id == "" || len(checkpoints) > 0 {
		return checkpoints, err
	}
	if _, head, err := v.Live(id); errors.Is(err, rules.ErrNotFound) {
		record, err := v.Record(ctx, head, id)
		v.term.View(func(m *state.Machine) { checkpoints = m.Remaining(record.GetRun(), record.GetCheckpoints()) })
		return checkpoints, err
	}
	return nil, nil
}

// Record returns the record of an archived run.
func (v View) Record(ctx context.Context, head runs.Head, id string) (*weirv1.RunRecord, error) {
	if err := v.AwaitIndex(ctx, head); err != nil {
		return nil, err
	}
	record, err := v.term.Archive().Record(ctx, id)
	if errors.Is(err, runs.ErrNotFound) {
		err = fmt.Errorf("%w: run %s", rules.ErrNotFound, id)
	}
	return record, err
}

// indexTimeout is how long a call waits for an index that is behind.
const indexTimeout = 10 * time.Second

// AwaitIndex waits until the index has all batches up to head.
func (v View) AwaitIndex(ctx context.Context, head runs.Head) error {
	waitCtx, cancel := context.WithTimeout(ctx, indexTimeout)
	defer cancel()
	err := v.term.Archive().Follow(waitCtx, head)
	if err != nil && waitCtx.Err() != nil && ctx.Err() == nil {
		return status.Error(codes.FailedPrecondition, "the index of finished runs is being rebuilt; try again in a minute")
	}
	return err
}

// resolve returns the id of the run that name refers to. See Find.
func (v View) resolve(ctx context.Context, name, user string) (string, error) {
	name = mlflow.ParseID(name) // Users copy ids from the output of the MLflow client.
	var live []string
	var newest uint64
	var head runs.Head
	v.term.View(func(m *state.Machine) {
		live, newest = m.MatchRuns(name, user)
		head.Number, head.Digest = m.Archive()
	})
	if newest > 0 && name != "last" { // An exact id or number; a prefix could also match archived runs.
		return live[0], nil
	}
	if err := v.AwaitIndex(ctx, head); err != nil {
		return "", err
	}
	switch {
	case name == "last":
		id, number, err := v.term.Archive().Last(ctx, user)
		if errors.Is(err, runs.ErrNotFound) && len(live) == 0 {
			return "", fmt.Errorf("%w: %s", rules.ErrNotFound, noRunYet(user))
		}
		if newest > number || errors.Is(err, runs.ErrNotFound) {
			return live[0], nil
		}
		return id, err
	case isNumber(name):
		number, err := strconv.ParseUint(name, 10, 63)
		if err != nil {
			return "", fmt.Errorf("%w: run %q", rules.ErrNotFound, name)
		}
		id, err := v.term.Archive().ID(ctx, number)
		if !errors.Is(err, runs.ErrNotFound) {
			return id, err
		}
	}
	archived, err := v.term.Archive().IDsWithPrefix(ctx, strings.ToUpper(name), 2)
	if err != nil {
		return "", err
	}
	found := make(map[string]bool)
	for _, id := range append(live, archived...) {
		found[id] = true
	}
	switch {
	case name == "" || len(found) == 0:
		return "", fmt.Errorf("%w: run %q", rules.ErrNotFound, name)
	case len(found) > 1 && !found[name]:
		return "", fmt.Errorf("%w: run %q: the id prefix matches several runs", rules.ErrNotFound, name)
	case found[name]:
		return name, nil
	}
	return append(live, archived...)[0], nil
}

func noRunYet(user string) string {
	if user == "" {
		return "no runs yet"
	}
	return user + " has not submitted any runs; specify a run from 'weir run ls'"
}

func isNumber(name string) bool {
	return name != "" && strings.Trim(name, "0123456789") == ""
}

// Change commits an entry that changes a run. If the run is archived, the entry restores it to the state. A retry also
// restores its ancestors and its failed or canceled children.
func (v View) Change(ctx context.Context, id string, entry *weirv1.Entry) (state.Result, error) {
	return v.ChangeAll(ctx, []string{id}, entry, entry.GetRetry() != nil)
}

// ChangeAll is Change for several runs. If withRelatives is set, it restores related runs as for a retry.
func (v View) ChangeAll(ctx context.Context, ids []string, entry *weirv1.Entry, withRelatives bool) (state.Result, error) {
	unlock, err := v.term.LockRuns(ctx)
	if err != nil {
		return state.Result{}, err
	}
	defer unlock()
	const maxAttempts = 3
	for attempt := 1; ; attempt++ {
		r := unarchiver{view: v, ctx: ctx, withRelatives: withRelatives, seen: make(map[string]bool)}
		for _, id := range ids {
			if err := r.visit(id, true, true); err != nil {
				return state.Result{}, err
			}
		}
		entry.Returning = r.runs
		result, err := v.term.Execute(ctx, entry)
		moved := (errors.Is(err, rules.ErrStale) && len(r.runs) > 0) || errors.Is(err, rules.ErrNotFound)
		if !moved || attempt == maxAttempts {
			return result, err
		}
		// Runs were archived or restored since the lookup; retry.
	}
}

// maxUnarchiveBytes limits the runs that one entry restores. Child runs beyond it restart from scratch.
const maxUnarchiveBytes = 4 << 20

// unarchiver collects the archived records that an entry must restore to the state.
type unarchiver struct {
	view          View
	ctx           context.Context
	withRelatives bool
	seen          map[string]bool
	runs          []*weirv1.ReturningRun
	bytes         int
}

// visit adds a run. If r.withRelatives is set, it also adds the run's ancestors if up is true, and its failed or canceled
// descendants if down is true.
func (r *unarchiver) visit(id string, up, down bool) error {
	if r.seen[id] {
		return nil
	}
	r.seen[id] = true
	run, head, err := r.view.Live(id)
	if errors.Is(err, rules.ErrNotFound) {
		record, err := r.view.Record(r.ctx, head, id)
		if err != nil {
			return err
		}
		run = record.Run
		hyperparams.Strip(run)
		r.runs = append(r.runs, &weirv1.ReturningRun{Record: record, Batch: head.Number})
		r.bytes += proto.Size(record)
	} else if err != nil {
		return err
	}
	if !r.withRelatives {
		return nil
	}
	if parent, _, _ := strings.Cut(run.Parent, "/"); up && parent != "" {
		if err := r.visit(parent, true, false); err != nil {
			return err
		}
	}
	for _, step := range run.Steps {
		for _, child := range step.GetChildren().GetList() {
			failed := child.State == weirv1.RunState_RUN_STATE_FAILED || child.State == weirv1.RunState_RUN_STATE_CANCELLED
			if !down || !failed || child.RunId == "" || r.bytes > maxUnarchiveBytes {
				continue
			}
			if err := r.visit(child.RunId, false, true); err != nil {
				return err
			}
		}
	}
	return nil
}

// Root returns the top-level ancestor of a run, which a user or a schedule submitted.
func (v View) Root(run *weirv1.Run) (*weirv1.Run, error) {
	for run.Parent != "" {
		parent, _, _ := strings.Cut(run.Parent, "/")
		var err error
		if run, err = v.Reload(parent); err != nil {
			return nil, err
		}
	}
	return run, nil
}

// ByRequestID returns the archived run that a request created, or nil. The state deduplicates more recent requests.
func (v View) ByRequestID(ctx context.Context, requestID string) (*weirv1.Run, error) {
	if requestID == "" {
		return nil, nil
	}
	id, err := v.term.Archive().IDByRequest(requestID)
	if errors.Is(err, runs.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return v.Load(ctx, id)
}

// NewRunID returns a random, time-ordered run id.
func NewRunID() (string, error) {
	id, err := ulid.New(ulid.Timestamp(time.Now()), rand.Reader)
	if err != nil {
		return "", fmt.Errorf("generate a run id: %w", err)
	}
	return id.String(), nil
}

// TeamOf returns the team of a run by its ID or number, or "" if there is no such run.
func (v View) TeamOf(ctx context.Context, name string) (string, error) {
	all := v.finder.For(v.term.Unscoped())
	id, err := all.resolve(ctx, name, "")
	var run *weirv1.Run
	if err == nil {
		run, err = all.Load(ctx, id)
	}
	if errors.Is(err, rules.ErrNotFound) {
		return "", nil
	}
	if err != nil || run.Team != "" {
		return run.GetTeam(), err
	}
	return rbac.DefaultTeam, nil
}

// LoadBare is Load without the latest logged metrics.
func (v View) LoadBare(ctx context.Context, id string) (*weirv1.Run, error) {
	run, head, err := v.Live(id)
	if errors.Is(err, rules.ErrNotFound) {
		record, err := v.Record(ctx, head, id)
		return record.GetRun(), err
	}
	return run, err
}

// VisitNumber calls f with the live or archived run with this number, and reports whether it exists. f must not modify
// or retain the run.
func (v View) VisitNumber(ctx context.Context, number uint64, f func(*state.Machine, *weirv1.Run)) (found bool, err error) {
	var head runs.Head
	v.term.View(func(m *state.Machine) {
		if run := m.RunByNumber(number); run != nil {
			f(m, run)
			found = true
		}
		head = ArchiveHead(m)
	})
	if found || head.Number == 0 || number > math.MaxInt64 {
		return found, nil
	}
	if err := v.AwaitIndex(ctx, head); err != nil {
		return false, err
	}
	id, err := v.term.Archive().ID(ctx, number)
	if errors.Is(err, runs.ErrNotFound) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	return true, v.Visit(ctx, []string{id}, f)
}

// Visit calls f with each of the given runs that exists, live or archived. f must not modify or retain the run.
func (v View) Visit(ctx context.Context, ids []string, f func(*state.Machine, *weirv1.Run)) error {
	for batch := range slices.Chunk(ids, VisitBatch) {
		var archived []string
		var head runs.Head
		v.term.View(func(m *state.Machine) {
			for _, id := range batch {
				if run := m.RunByID(id); run != nil {
					f(m, run)
				} else {
					archived = append(archived, id)
				}
			}
			head = ArchiveHead(m)
		})
		if len(archived) == 0 || head.Number == 0 {
			continue
		}
		if err := v.AwaitIndex(ctx, head); err != nil {
			return err
		}
		records, err := v.term.Archive().Records(ctx, archived)
		if err != nil {
			return err
		}
		v.term.View(func(m *state.Machine) {
			for _, id := range archived {
				if run := records[id].GetRun(); run != nil {
					f(m, run)
				}
			}
		})
	}
	return nil
}

// VisitBatch is the maximum number of runs read under one lock of the state, and the maximum size of a page of jobs.
const VisitBatch = 2000
