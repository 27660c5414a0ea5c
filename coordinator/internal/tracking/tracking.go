// Package tracking connects the MLflow API (coordinator/mlflow) to the cluster: it creates and updates the runs that
// external programs log, stores their metrics, and registers their models.
//
// Tracker.Serve handles one request within the caller's team. Tracker.Settle, the loop of this package, commits the last
// values of finished runs, and fails the runs whose program has gone silent.
package tracking

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/leader"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/coordinator/mlflow"
	"github.com/weir-ml/weir/coordinator/runs"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/model/runtime"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/series/history"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/workflow"
)

// Programs log runs through package mlflow. All values go to the blob store; the state gets the last one of each metric when a run has ended.
// Until then they are put over the run whenever somebody asks for it.

const (
	// settleInterval is the time between two looks for runs whose last values the state lacks.
	settleInterval = time.Second
	// lostAfter is the silence after which the program of a run is taken for dead. An epoch may take hours, and a client tells nothing but
	// what it logs.
	lostAfter = 24 * time.Hour
)

// Tracker implements mlflow.Cluster and mlflow.Registry for one term. It is safe for concurrent use.
type Tracker struct {
	term      *leader.Term
	finder    *lookup.Finder
	histories *history.Shelf
	feed      *changefeed.Feed
	started   time.Time
	service   *mlflow.Service // of the default team

	mu sync.Mutex // guards the fields below
	// services are those of the other teams. Each has its own experiments and logged models.
	services   map[string]*mlflow.Service
	lastActive map[string]time.Time // when the program of a run last made a call
}

// New returns the tracker for a term.
func New(t *leader.Term, finder *lookup.Finder, histories *history.Shelf, feed *changefeed.Feed) *Tracker {
	k := &Tracker{
		term: t, finder: finder, histories: histories, feed: feed, started: time.Now(),
		services: make(map[string]*mlflow.Service), lastActive: make(map[string]time.Time),
	}
	k.service = mlflow.New(k, t.Blobs(), rbac.DefaultTeam)
	return k
}

// Serve handles a request of the MLflow client. The request sees only the team that the caller acts for.
func (k *Tracker) Serve(ctx context.Context, request *weirv1.TrackRequest) (*weirv1.TrackResponse, error) {
	call := auth.CallOf(ctx)
	caller := call.Caller
	// An unknown endpoint needs no role; the service responds that it does not exist.
	_, need := k.service.Needs(request.GetMethod(), request.GetPath())
	if need.Right > rbac.None {
		err := caller.LacksEverywhere(need.Right)
		if need.Makes {
			err = caller.Lacks(need.Right, caller.Team)
		}
		if err != nil {
			return nil, status.Error(codes.PermissionDenied, err.Error())
		}
	}
	if caller.Team == "" {
		return nil, status.Error(codes.PermissionDenied, caller.Lacks(need.Right, "").Error())
	}
	caller.Named = true
	call.Term = call.Term.For(caller, need.Right)
	return k.serviceOf(caller.Team).Answer(auth.WithCall(ctx, call), request)
}

func (k *Tracker) serviceOf(team string) *mlflow.Service {
	if team == rbac.DefaultTeam {
		return k.service
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.services[team] == nil {
		k.services[team] = mlflow.New(k, k.term.Blobs(), team)
	}
	return k.services[team]
}

// termOf returns the term of whoever calls, or the leader's own.
func (k *Tracker) termOf(ctx context.Context) *leader.Term {
	if t := auth.CallOf(ctx).Term; t != nil {
		return t
	}
	return k.term
}

// CheckFileAccess returns an error unless the run, model or trace with these files belongs to a team that the caller sees.
func (k *Tracker) CheckFileAccess(ctx context.Context, owner string) error {
	t := k.termOf(ctx)
	if t.Teams() == nil {
		return nil
	}
	if _, err := k.finder.For(t).Find(ctx, owner); err == nil {
		return nil
	}
	for _, team := range t.Teams() {
		if k.serviceOf(team).HasFiles(ctx, owner) {
			return nil
		}
	}
	return fmt.Errorf("%w: run %q", state.ErrNotFound, owner)
}

// Run returns a run by its id.
func (k *Tracker) Run(ctx context.Context, id string) (*weirv1.Run, error) {
	return k.finder.For(k.termOf(ctx)).Find(ctx, id)
}

// Known returns a run for those who log to it. It asks nobody whether this coordinator leads: what is logged counts, whoever takes it.
func (k *Tracker) Known(ctx context.Context, id string) (*weirv1.Run, error) {
	run, err := k.finder.For(k.termOf(ctx)).LoadBare(ctx, id)
	if errors.Is(err, state.ErrNotFound) { // People may name it in other ways.
		return k.finder.For(k.termOf(ctx)).Find(ctx, id)
	}
	return run, err
}

// Runs returns whole runs that fit a query, as many as a message has room for.
func (k *Tracker) Runs(ctx context.Context, q mlflow.Query) ([]*weirv1.Run, int, error) {
	if _, err := k.finder.For(k.term).SyncIndex(ctx); err != nil {
		return nil, 0, err
	}
	query := runs.Query{Filter: q.Filter, Children: true, Skip: q.Skip, Limit: q.Limit, Bytes: lookup.PageBytes, MLflow: true}
	switch {
	case q.Deleted:
		query.Deleted, query.DeletedWorkflows = runs.Only, q.DeletedWorkflows
	case q.All:
		query.Deleted = runs.Any
	}
	t := k.termOf(ctx)
	page, err := t.Archive().List(ctx, query)
	if err != nil {
		return nil, 0, err
	}
	whole, err := k.finder.For(t).Expand(ctx, page.Runs)
	if err != nil {
		return nil, 0, err
	}
	whole = whole[:lookup.CountFitting(whole)]
	return whole, page.Total, k.finder.For(k.term).AddLatestMetrics(ctx, whole...)
}

// Workflows returns the names that runs have.
func (k *Tracker) Workflows(ctx context.Context) ([]string, error) {
	if _, err := k.finder.For(k.term).SyncIndex(ctx); err != nil {
		return nil, err
	}
	return k.termOf(ctx).Archive().Workflows(ctx)
}

// Begin makes a run that a program logs.
func (k *Tracker) Begin(ctx context.Context, run *weirv1.Run, request string) (*weirv1.Run, error) {
	var err error
	if run.Id, err = lookup.NewRunID(); err != nil {
		return nil, err
	}
	k.touch(run.Id) // before endLost can find it
	if name := auth.CallOf(ctx).Caller.Name; name != "" {
		run.User = name
	}
	result, err := k.termOf(ctx).Execute(ctx, &weirv1.Entry{RequestId: request, Command: &weirv1.Entry_Submit{Submit: run}})
	if err != nil {
		return nil, err
	}
	return k.finder.For(k.term).Reload(result.RunID)
}

// Log changes a run. What ends it brings the last values along.
func (k *Tracker) Log(ctx context.Context, log *weirv1.RunLog) error {
	if !k.term.Has(state.RuleLateParent) {
		log.Parent = nil // The tag alone is set, which is all that MLflow's client reads.
	}
	if workflow.RunEnded(log.State) {
		last, err := k.finder.For(k.term).LatestMetrics(ctx, log.RunId)
		if err != nil {
			return err
		}
		log.Metrics = last
	}
	k.touch(log.RunId)
	_, err := k.finder.For(k.termOf(ctx)).Change(ctx, log.RunId, &weirv1.Entry{Command: &weirv1.Entry_LogRun{LogRun: log}})
	return err
}

// Tell stores values of metrics.
func (k *Tracker) Tell(ctx context.Context, run *weirv1.Run, told []history.Told) error {
	if run.GetLogged() == nil || run.Logged.Lost { // The state learns that a program logs to it, or lives after all.
		log := &weirv1.RunLog{RunId: run.Id}
		if run.GetLogged().GetLost() {
			log.State = weirv1.RunState_RUN_STATE_RUNNING
		}
		if err := k.Log(ctx, log); err != nil {
			return err
		}
	}
	if err := k.histories.Write(ctx, run.Id, told); err != nil {
		return err
	}
	k.touch(run.Id)
	k.finder.NoteLogged(run.Id)
	k.feed.NoteRun(run.Id)
	return nil
}

// ReadHistory calls f with all values of a run.
func (k *Tracker) ReadHistory(ctx context.Context, run string, f func(*history.History) error) error {
	return k.histories.Read(ctx, run, f)
}

// ReadSteps calls f with what each step of a workflow has told.
func (k *Tracker) ReadSteps(ctx context.Context, run *weirv1.Run, f func(step string, told *series.Series)) error {
	tellers, err := k.finder.For(k.term).MetricSources(ctx, run)
	if err != nil {
		return err
	}
	for _, step := range slices.Sorted(maps.Keys(tellers)) {
		if step == lookup.LoggedStep {
			continue
		}
		if err := k.finder.For(k.term).ReadSeries(ctx, tellers[step], func(s *series.Series) error { f(step, s); return nil }); err != nil {
			return err
		}
	}
	return nil
}

func (k *Tracker) touch(run string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lastActive[run] = time.Now()
}

// Settle tells the state the last values of runs that have ended, and ends those whose program has died, until ctx ends.
func (k *Tracker) Settle(ctx context.Context) {
	for ctx.Err() == nil {
		wait.Until(ctx, nil, time.Now().Add(settleInterval))
		if !k.term.Has(state.RuleLogged) {
			continue
		}
		for _, id := range k.finder.Unsettled() {
			if err := k.settleRun(ctx, id); err != nil && ctx.Err() == nil {
				k.term.Logger().Warn("cannot save the latest metrics of a run yet", "run", id, "error", err)
			}
		}
		k.endLost(ctx, time.Now())
	}
}

func (k *Tracker) settleRun(ctx context.Context, id string) error {
	run, err := k.finder.For(k.term).LoadBare(ctx, id)
	if errors.Is(err, state.ErrNotFound) { // It has been removed.
		k.forget(id)
		return nil
	}
	if err != nil || !workflow.RunEnded(run.State) {
		return err
	}
	k.forget(id) // before the look: what comes after it unsettles the run again
	last, err := k.finder.For(k.term).LatestMetrics(ctx, id)
	same := func(a, b *weirv1.LoggedMetric) bool { return proto.Equal(a, b) }
	if err == nil && !maps.EqualFunc(last, run.GetLogged().GetMetrics(), same) {
		_, err = k.finder.For(k.term).Change(ctx, id, &weirv1.Entry{Command: &weirv1.Entry_LogRun{LogRun: &weirv1.RunLog{RunId: id, Metrics: last}}})
	}
	if err != nil {
		k.finder.SetSettled(id, false)
	}
	return err
}

// endLost ends runs of whose programs nothing was heard for long.
func (k *Tracker) endLost(ctx context.Context, now time.Time) {
	var going []string
	k.term.View(func(m *state.Machine) { going = m.GoingLoggedRuns() })
	for _, id := range going {
		k.mu.Lock()
		heard, known := k.lastActive[id]
		k.mu.Unlock()
		if !known {
			heard = k.started
		}
		if now.Sub(heard) < lostAfter {
			continue
		}
		if err := k.Log(ctx, &weirv1.RunLog{RunId: id, State: weirv1.RunState_RUN_STATE_FAILED, Lost: true}); err != nil {
			k.term.Logger().Warn("cannot mark a run as failed after its logging program stopped responding", "run", id, "error", err)
		}
	}
}

// forget marks a run as settled and stops tracking the activity of its program.
func (k *Tracker) forget(id string) {
	k.finder.SetSettled(id, true)
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.lastActive, id)
}

// Models that programs register become versions of the cluster's own. tracking implements mlflow.Registry with these.

// maxInspectedBytes bounds a model that the leader tries out before it is registered.
const maxInspectedBytes = 1 << 30

// Models returns the versions of a model, or of all.
func (k *Tracker) Models(ctx context.Context, name string) (versions []*weirv1.ModelVersion, err error) {
	return versions, k.termOf(ctx).Read(ctx, func(m *state.Machine) { versions = m.Models(name) })
}

// CheckName reports what is wrong with the name of a model.
func (k *Tracker) CheckName(name string) error {
	if problem := workflow.CheckBase(name); problem != "" {
		return fmt.Errorf("%w: %q: %s", state.ErrInvalid, name, problem)
	}
	return nil
}

// SetAlias lets an alias name a version.
func (k *Tracker) SetAlias(ctx context.Context, name, alias string, version uint64) error {
	request := &weirv1.SetAliasRequest{Kind: state.KindModel, Name: name, Alias: strings.ToLower(alias), Version: version}
	_, err := k.termOf(ctx).Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_SetAlias{SetAlias: request}})
	return err
}

// RemoveModels removes versions with their aliases, if nothing else needs them.
func (k *Tracker) RemoveModels(ctx context.Context, versions []*weirv1.ModelVersion) error {
	needed := ""
	if err := k.termOf(ctx).Read(ctx, func(m *state.Machine) {
		for _, v := range versions {
			needed = cmp.Or(needed, m.NeededBy(state.KindModel, v.Model, v.Version))
		}
	}); err != nil {
		return err
	}
	if needed != "" {
		return status.Error(codes.FailedPrecondition, needed)
	}
	for _, v := range versions {
		for _, alias := range v.Aliases {
			if err := k.SetAlias(ctx, v.Model, alias, 0); err != nil {
				return err
			}
		}
		request := &weirv1.RemoveVersionRequest{Kind: state.KindModel, Name: v.Model, Version: v.Version}
		if _, err := k.termOf(ctx).Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_RemoveVersion{RemoveVersion: request}}); err != nil {
			return err
		}
	}
	return nil
}

// AddModel makes a version of a model from logged files. One in ONNX that answers made-up records can be deployed; all others are kept for
// the programs that know them.
func (k *Tracker) AddModel(ctx context.Context, name string, files []mlflow.File, source string) (uint64, error) {
	d, err := k.describeLogged(ctx, files)
	if err != nil {
		return 0, err
	}
	d.Source = source
	exported, err := foreign.Register(ctx, k.term.Blobs(), name, d)
	if err != nil {
		return 0, err
	}
	value, err := json.Marshal(exported)
	if err != nil {
		return 0, err
	}
	added := &weirv1.NamedVersion{Kind: state.KindModel, Name: name, Value: string(value), Digest: exported.Digest}
	if _, err := k.termOf(ctx).Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_AddVersion{AddVersion: added}}); err != nil {
		return 0, err
	}
	number := uint64(0)
	k.termOf(ctx).View(func(m *state.Machine) {
		for _, version := range m.Models(name) {
			if version.Digest == exported.Digest {
				number = version.Version
			}
		}
	})
	if number == 0 {
		err = fmt.Errorf("%w: the new version of model %s was removed immediately after it was registered", state.ErrNotFound, name)
	}
	return number, err
}

// describeLogged finds out what can run a model.
func (k *Tracker) describeLogged(ctx context.Context, files []mlflow.File) (*foreign.Description, error) {
	kept := &foreign.Description{Runtime: foreign.Kept, Files: make(map[string]cas.File)}
	hasONNX, bytes := false, int64(0)
	for _, f := range files {
		kept.Files[f.Path] = cas.File{Name: path.Base(f.Path), Digest: f.Digest, Bytes: f.Bytes}
		hasONNX = hasONNX || strings.HasSuffix(f.Path, ".onnx") && !strings.Contains(f.Path, "/")
		bytes += f.Bytes
	}
	if !hasONNX || bytes > maxInspectedBytes {
		return kept, nil
	}
	folder, err := os.MkdirTemp("", "weir-logged-*")
	if err != nil {
		return nil, fmt.Errorf("inspect the model: %w", err)
	}
	defer func() { _ = os.RemoveAll(folder) }() // Nothing depends on it.
	if err := kept.Fetch(ctx, k.term.Blobs(), folder); err != nil {
		return nil, err
	}
	found, err := inspectLogged(ctx, folder)
	if err != nil {
		k.term.Logger().Info("logged model stored, but it cannot be deployed", "reason", err)
		kept.Reason = strings.ReplaceAll(err.Error(), folder+string(filepath.Separator), "")
		return kept, nil
	}
	found.Description.Files = make(map[string]cas.File)
	for name, from := range found.Paths {
		relative, err := filepath.Rel(folder, from)
		if err != nil {
			return nil, err
		}
		found.Description.Files[name] = kept.Files[filepath.ToSlash(relative)]
	}
	return &found.Description, nil
}

// inspectLogged lets a model answer. A file that makes the library panic is none that could be served.
func inspectLogged(ctx context.Context, folder string) (found *runtime.Found, err error) {
	defer func() {
		if problem := recover(); problem != nil {
			err = fmt.Errorf("cannot read the model: %v", problem)
		}
	}()
	found, err = runtime.Inspect(ctx, folder, foreign.ONNX)
	if err == nil && ctx.Err() != nil {
		err = errors.Join(err, context.Cause(ctx))
	}
	return found, err
}
