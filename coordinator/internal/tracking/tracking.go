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
	"hash/crc32"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/auth"
	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/history"
	"github.com/weir-ml/weir/coordinator/internal/lookup"
	"github.com/weir-ml/weir/coordinator/mlflow"
	"github.com/weir-ml/weir/inference/imported"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/state/runs"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// All logged values go to the blob store. The state gets the last value of each metric when the run has finished. Until
// then, package lookup overlays them on every read.

const (
	// settleInterval is the time between checks for finished runs whose last values are not in the state.
	settleInterval = time.Second
	// lostAfter is the inactivity after which a run's program is presumed dead. It is long because an epoch may take
	// hours and MLflow clients send no heartbeats.
	lostAfter = 24 * time.Hour
)

// Tracker implements mlflow.Cluster and mlflow.Registry for one term. It is safe for concurrent use.
type Tracker struct {
	term      *leader.Term
	finder    *lookup.Finder
	histories *history.Store
	feed      *changefeed.Feed
	started   time.Time
	service   *mlflow.Service // the service of the default team

	mu sync.Mutex // guards the fields below
	// services holds the services of the other teams, each with separate experiments and logged models.
	services   map[string]*mlflow.Service
	lastActive map[string]time.Time // when the program of a run last made a call
}

// New returns the tracker for a term.
func New(t *leader.Term, finder *lookup.Finder, histories *history.Store, feed *changefeed.Feed) *Tracker {
	tr := &Tracker{
		term: t, finder: finder, histories: histories, feed: feed, started: time.Now(),
		services: make(map[string]*mlflow.Service), lastActive: make(map[string]time.Time),
	}
	tr.service = mlflow.New(tr, t.Blobs(), rbac.DefaultTeam)
	return tr
}

// Serve handles a request of the MLflow client. The request sees only the team that the caller acts for.
func (tr *Tracker) Serve(ctx context.Context, request *weirv1.TrackRequest) (*weirv1.TrackResponse, error) {
	call := auth.CallOf(ctx)
	caller := call.Caller
	// An unknown endpoint needs no role; the service responds that it does not exist.
	endpoint, permission := tr.service.PermissionFor(request.GetMethod(), request.GetPath())
	if call.OwnRun != "" {
		var allowed bool
		if ctx, allowed = mlflow.LimitToRun(ctx, endpoint, call.OwnRun); !allowed {
			return nil, status.Error(codes.PermissionDenied, mlflow.OwnRunOnly)
		}
	}
	if permission.Right > rbac.None {
		err := caller.RequireInAnyTeam(permission.Right)
		if permission.Creates {
			err = caller.Require(permission.Right, caller.Team)
		}
		if err != nil {
			return nil, status.Error(codes.PermissionDenied, err.Error())
		}
	}
	if caller.Team == "" {
		return nil, status.Error(codes.PermissionDenied, caller.Require(permission.Right, "").Error())
	}
	caller.TeamSelected = true
	call.Term = call.Term.For(caller, permission.Right)
	return tr.serviceOf(caller.Team).Handle(auth.WithCall(ctx, call), request)
}

func (tr *Tracker) serviceOf(team string) *mlflow.Service {
	if team == rbac.DefaultTeam {
		return tr.service
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if tr.services[team] == nil {
		tr.services[team] = mlflow.New(tr, tr.term.Blobs(), team)
	}
	return tr.services[team]
}

// termOf returns the caller's team-scoped term, or the unscoped one outside a request.
func (tr *Tracker) termOf(ctx context.Context) *leader.Term {
	return cmp.Or(auth.CallOf(ctx).Term, tr.term)
}

// CheckFileAccess returns an error unless the run, model or trace with these files belongs to a team that the caller sees.
func (tr *Tracker) CheckFileAccess(ctx context.Context, owner string) error {
	t := tr.termOf(ctx)
	if t.Teams() == nil {
		return nil
	}
	if _, err := tr.finder.For(t).Find(ctx, owner); err == nil {
		return nil
	}
	for _, team := range t.Teams() {
		if tr.serviceOf(team).HasFiles(ctx, owner) {
			return nil
		}
	}
	return fmt.Errorf("%w: run %q", rules.ErrNotFound, owner)
}

// IsOwnArtifact reports whether an artifact, such as "RUN/plots/loss.png", belongs to the run of a command's token, or to a
// model that this run has logged.
func (tr *Tracker) IsOwnArtifact(ctx context.Context, artifact string) bool {
	call := auth.CallOf(ctx)
	owner, _, hasPath := strings.Cut(artifact, "/")
	limited, _ := mlflow.LimitToRun(ctx, "", call.OwnRun) // There is no endpoint to check.
	return hasPath && (owner == call.OwnRun || tr.serviceOf(call.Caller.Team).HasFiles(limited, owner))
}

// Run returns a run by its id.
func (tr *Tracker) Run(ctx context.Context, id string) (*weirv1.Run, error) {
	view := tr.finder.For(tr.termOf(ctx))
	run, err := view.Find(ctx, id)
	if err != nil {
		return nil, err
	}
	return run, view.AddHyperparameters(ctx, run)
}

// RunForLogging returns a run without verifying leadership, which is safe because logged values go to the blob store
// whichever coordinator accepts them.
func (tr *Tracker) RunForLogging(ctx context.Context, id string) (*weirv1.Run, error) {
	run, err := tr.finder.For(tr.termOf(ctx)).LoadBare(ctx, id)
	if errors.Is(err, rules.ErrNotFound) { // id may be a run number or a prefix.
		return tr.finder.For(tr.termOf(ctx)).Find(ctx, id)
	}
	return run, err
}

// Runs returns the runs that match a query, as many as fit into a response, and the total number of matches.
func (tr *Tracker) Runs(ctx context.Context, q mlflow.Query) ([]*weirv1.Run, int, error) {
	if _, err := tr.finder.For(tr.term).SyncIndex(ctx); err != nil {
		return nil, 0, err
	}
	query := runs.Query{Filter: q.Filter, Children: true, Skip: q.Skip, Limit: q.Limit, Bytes: lookup.PageBytes, MLflow: true, Sparse: true}
	switch {
	case q.Deleted:
		query.Deleted, query.DeletedWorkflows = runs.Only, q.DeletedWorkflows
	case q.All:
		query.Deleted = runs.Any
	}
	t := tr.termOf(ctx)
	page, err := t.Archive().List(ctx, query)
	if err != nil {
		return nil, 0, err
	}
	full, err := tr.finder.For(t).Expand(ctx, page.Runs)
	if err != nil {
		return nil, 0, err
	}
	full = full[:lookup.CountFitting(full)]
	return full, page.Total, tr.finder.For(tr.term).AddLatestMetrics(ctx, full...)
}

// Workflows returns the workflow names of all runs.
func (tr *Tracker) Workflows(ctx context.Context) ([]string, error) {
	if _, err := tr.finder.For(tr.term).SyncIndex(ctx); err != nil {
		return nil, err
	}
	return tr.termOf(ctx).Archive().Workflows(ctx)
}

// CreateRun creates a run that an external program logs. request is an idempotency key.
func (tr *Tracker) CreateRun(ctx context.Context, run *weirv1.Run, request string) (*weirv1.Run, error) {
	var err error
	if run.Id, err = lookup.NewRunID(); err != nil {
		return nil, err
	}
	tr.touch(run.Id) // before failLostRuns can see it
	if name := auth.CallOf(ctx).Caller.Name; name != "" {
		run.User = name
	}
	result, err := tr.termOf(ctx).Execute(ctx, &weirv1.Entry{RequestId: request, Command: &weirv1.Entry_Submit{Submit: run}})
	if err != nil {
		return nil, err
	}
	return tr.finder.For(tr.term).Reload(result.RunID)
}

// Log updates a run. An update that finishes the run also commits the last value of each metric.
func (tr *Tracker) Log(ctx context.Context, log *weirv1.RunLog) error {
	log.TaskId = auth.CallOf(ctx).LoggingTask
	if workflow.RunEnded(log.State) {
		last, err := tr.finder.For(tr.term).LatestMetrics(ctx, log.RunId)
		if err != nil {
			return err
		}
		log.Metrics = last
	}
	tr.touch(log.RunId)
	_, err := tr.finder.For(tr.termOf(ctx)).Change(ctx, log.RunId, &weirv1.Entry{Command: &weirv1.Entry_LogRun{LogRun: log}})
	return err
}

// LogMetrics stores metric values.
func (tr *Tracker) LogMetrics(ctx context.Context, run *weirv1.Run, values []history.Sample) error {
	if run.GetLogged() == nil || run.Logged.Lost { // Mark the run as logged to, or revive it.
		log := &weirv1.RunLog{RunId: run.Id}
		if run.GetLogged().GetLost() {
			log.State = weirv1.RunState_RUN_STATE_RUNNING
		}
		if err := tr.Log(ctx, log); err != nil {
			return err
		}
	}
	origin, err := tr.originOf(auth.CallOf(ctx).LoggingTask)
	if err != nil {
		return err
	}
	for i := range values {
		values[i].Origin = origin
	}
	if err := tr.histories.Write(ctx, run.Id, values); err != nil {
		return err
	}
	tr.touch(run.Id)
	tr.finder.NoteLogged(run.Id)
	tr.feed.NoteRun(run.Id)
	return nil
}

// originOf returns the origin of the values that a task logs. taskID is empty for any other program.
func (tr *Tracker) originOf(taskID string) (origin history.Origin, err error) {
	if taskID == "" {
		return origin, nil
	}
	tr.term.View(func(m *state.Machine) {
		var o proc.Ref
		if o, err = m.FindTask(taskID); err == nil {
			settings := crc32.ChecksumIEEE([]byte(o.Step.Config))
			origin = history.Origin{Step: o.ID.Step, Settings: settings, Attempt: o.ID.Attempt, Incarnation: o.ID.Incarnation}
		}
	})
	return origin, err
}

// ReadHistory calls f with all logged values of a run.
func (tr *Tracker) ReadHistory(ctx context.Context, run string, f func(*history.History) error) error {
	return tr.histories.Read(ctx, run, f)
}

// ReadSteps calls f with the metrics of each workflow step of a run.
func (tr *Tracker) ReadSteps(ctx context.Context, run *weirv1.Run, f func(step string, metrics *series.Series)) error {
	sources, err := tr.finder.For(tr.term).MetricSources(ctx, run)
	if err != nil {
		return err
	}
	for _, step := range slices.Sorted(maps.Keys(sources)) {
		if step == lookup.LoggedStep {
			continue
		}
		if err := tr.finder.For(tr.term).ReadSeries(ctx, sources[step], func(s *series.Series) error { f(step, s); return nil }); err != nil {
			return err
		}
	}
	return nil
}

func (tr *Tracker) touch(run string) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.lastActive[run] = time.Now()
}

// Settle commits the last values of finished runs, and fails inactive runs, until ctx is canceled.
func (tr *Tracker) Settle(ctx context.Context) {
	// committed holds the runs that the previous round committed, with their numbers of writes. Their values are overlaid
	// for one more round, because a read may have copied such a run from the state just before the commit.
	committed := make(map[string]uint64)
	for ctx.Err() == nil {
		wait.Until(ctx, nil, time.Now().Add(settleInterval))
		for id, numWrites := range committed {
			if tr.finder.MarkSettled(id, numWrites) {
				tr.forget(id)
			}
		}
		clear(committed)
		for id, numWrites := range tr.finder.Unsettled() {
			if done, err := tr.commitLastValues(ctx, id); done {
				committed[id] = numWrites
			} else if err != nil && ctx.Err() == nil {
				tr.term.Logger().Warn("cannot save the latest metrics of a run yet", "run", id, "error", err)
			}
		}
		tr.failLostRuns(ctx, time.Now())
	}
}

// commitLastValues writes the last values of a finished run to the state. done is false if the run is still active.
func (tr *Tracker) commitLastValues(ctx context.Context, id string) (done bool, err error) {
	run, err := tr.finder.For(tr.term).LoadBare(ctx, id)
	if errors.Is(err, rules.ErrNotFound) { // It has been removed.
		return true, nil
	}
	if err != nil || !workflow.RunEnded(run.State) {
		return false, err
	}
	last, err := tr.finder.For(tr.term).LatestMetrics(ctx, id)
	equal := func(a, b *weirv1.LoggedMetric) bool { return proto.Equal(a, b) }
	if err == nil && !maps.EqualFunc(last, run.GetLogged().GetMetrics(), equal) {
		_, err = tr.finder.For(tr.term).Change(ctx, id, &weirv1.Entry{Command: &weirv1.Entry_LogRun{LogRun: &weirv1.RunLog{RunId: id, Metrics: last}}})
	}
	return err == nil, err
}

// failLostRuns fails the runs whose programs have been inactive for lostAfter.
func (tr *Tracker) failLostRuns(ctx context.Context, now time.Time) {
	var active []string
	tr.term.View(func(m *state.Machine) { active = stateview.ActiveLoggedRuns(m) })
	for _, id := range active {
		tr.mu.Lock()
		lastActive, known := tr.lastActive[id]
		tr.mu.Unlock()
		if !known {
			lastActive = tr.started
		}
		if now.Sub(lastActive) < lostAfter {
			continue
		}
		if err := tr.Log(ctx, &weirv1.RunLog{RunId: id, State: weirv1.RunState_RUN_STATE_FAILED, Lost: true}); err != nil {
			tr.term.Logger().Warn("cannot mark a run as failed after its logging program stopped responding", "run", id, "error", err)
		}
	}
}

// forget stops tracking the activity of a run's program.
func (tr *Tracker) forget(id string) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	delete(tr.lastActive, id)
}

// maxInspectedBytes is the size of the largest model that the leader test-runs before registering it.
const maxInspectedBytes = 1 << 30

// Models returns the versions of a model, or of all models if name is empty.
func (tr *Tracker) Models(ctx context.Context, name string) (versions []*weirv1.ModelVersion, err error) {
	return versions, tr.termOf(ctx).Read(ctx, func(m *state.Machine) { versions = m.Models(name) })
}

// CheckName returns an error if name is not a valid model name.
func (tr *Tracker) CheckName(name string) error {
	if problem := workflow.CheckBase(name); problem != "" {
		return fmt.Errorf("%w: %q: %s", rules.ErrInvalid, name, problem)
	}
	return nil
}

// SetAlias points an alias at a version. Version 0 removes the alias.
func (tr *Tracker) SetAlias(ctx context.Context, name, alias string, version uint64) error {
	request := &weirv1.SetAliasRequest{Kind: access.KindModel, Name: name, Alias: strings.ToLower(alias), Version: version}
	return tr.termOf(ctx).Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_SetAlias{SetAlias: request}})
}

// RemoveModels removes versions and their aliases, unless any of the versions is in use.
func (tr *Tracker) RemoveModels(ctx context.Context, versions []*weirv1.ModelVersion) error {
	neededBy := ""
	if err := tr.termOf(ctx).Read(ctx, func(m *state.Machine) {
		for _, v := range versions {
			neededBy = cmp.Or(neededBy, m.NeededBy(access.KindModel, v.Model, v.Version))
		}
	}); err != nil {
		return err
	}
	if neededBy != "" {
		return status.Error(codes.FailedPrecondition, neededBy)
	}
	for _, v := range versions {
		for _, alias := range v.Aliases {
			if err := tr.SetAlias(ctx, v.Model, alias, 0); err != nil {
				return err
			}
		}
		request := &weirv1.RemoveVersionRequest{Kind: access.KindModel, Name: v.Model, Version: v.Version}
		if err := tr.termOf(ctx).Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_RemoveVersion{RemoveVersion: request}}); err != nil {
			return err
		}
	}
	return nil
}

// AddModel registers logged files as a model version. An ONNX model that handles synthetic records can be deployed; any
// other model is only stored for download.
func (tr *Tracker) AddModel(ctx context.Context, name string, files []mlflow.File, source string) (uint64, error) {
	d, err := tr.describeLogged(ctx, files)
	if err != nil {
		return 0, err
	}
	d.Source = source
	exported, err := foreign.Register(ctx, tr.term.Blobs(), name, d)
	if err != nil {
		return 0, err
	}
	value, err := json.Marshal(exported)
	if err != nil {
		return 0, err
	}
	added := &weirv1.NamedVersion{Kind: access.KindModel, Name: name, Value: string(value), Digest: exported.Digest}
	if err := tr.termOf(ctx).Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_AddVersion{AddVersion: added}}); err != nil {
		return 0, err
	}
	number := uint64(0)
	tr.termOf(ctx).View(func(m *state.Machine) {
		for _, version := range m.Models(name) {
			if version.Digest == exported.Digest {
				number = version.Version
			}
		}
	})
	if number == 0 {
		err = fmt.Errorf("%w: the new version of model %s was removed immediately after it was registered", rules.ErrNotFound, name)
	}
	return number, err
}

// describeLogged determines the runtime, if any, that can serve a logged model.
func (tr *Tracker) describeLogged(ctx context.Context, files []mlflow.File) (*foreign.Description, error) {
	description := &foreign.Description{Runtime: foreign.Kept, Files: make(map[string]cas.File)}
	hasONNX, bytes := false, int64(0)
	for _, f := range files {
		description.Files[f.Path] = cas.File{Name: path.Base(f.Path), Digest: f.Digest, Bytes: f.Bytes}
		hasONNX = hasONNX || (strings.HasSuffix(f.Path, ".onnx") && !strings.Contains(f.Path, "/"))
		bytes += f.Bytes
	}
	if !hasONNX || bytes > maxInspectedBytes {
		return description, nil
	}
	dir, err := os.MkdirTemp("", "weir-logged-*")
	if err != nil {
		return nil, fmt.Errorf("inspect the model: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }() // best effort
	if err := description.Fetch(ctx, tr.term.Blobs(), dir); err != nil {
		return nil, err
	}
	found, err := inspectLogged(ctx, dir)
	if err != nil {
		tr.term.Logger().Info("logged model stored, but it cannot be deployed", "reason", err)
		description.Reason = strings.ReplaceAll(err.Error(), dir+string(filepath.Separator), "")
		return description, nil
	}
	found.Description.Files = make(map[string]cas.File)
	for name, from := range found.Paths {
		relative, err := filepath.Rel(dir, from)
		if err != nil {
			return nil, err
		}
		found.Description.Files[name] = description.Files[filepath.ToSlash(relative)]
	}
	return &found.Description, nil
}

// inspectLogged test-runs an ONNX model. It turns a panic in the runtime into an error.
func inspectLogged(ctx context.Context, dir string) (found *imported.Found, err error) {
	defer func() {
		if problem := recover(); problem != nil {
			err = fmt.Errorf("cannot read the model: %v", problem)
		}
	}()
	found, err = imported.Inspect(ctx, dir, foreign.ONNX)
	if err == nil && ctx.Err() != nil {
		err = errors.Join(err, context.Cause(ctx))
	}
	return found, err
}
