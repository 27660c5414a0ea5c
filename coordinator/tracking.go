package coordinator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/mlflow"
	"github.com/weir-ml/weir/coordinator/runs"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/series/history"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Programs log runs through package mlflow. All values go to the blob store; the state gets the last one of each metric when a run has ended.
// Until then they are put over the run whenever somebody asks for it.

const (
	// historyBytes is the memory for what programs have logged.
	historyBytes = 256 << 20
	// settlePause is the time between two looks for runs whose last values the state lacks.
	settlePause = time.Second
	// lostAfter is the silence after which the program of a run is taken for dead. An epoch may take hours, and a client tells nothing but
	// what it logs.
	lostAfter = 24 * time.Hour
)

// tracking is what a leader knows of runs that programs log. It implements mlflow.Cluster.
type tracking struct {
	*term
	service *mlflow.Service // that of the first team

	mu sync.Mutex // guards what follows
	// services are those of other teams. Each has experiments and logged models of its own.
	services map[string]*mlflow.Service
	// unsettled are runs with values that the state lacks, unseen those with values that the index lacks.
	unsettled, unseen map[string]bool
	heard             map[string]time.Time // when the program of a run has spoken last
}

func newTracking(t *term) *tracking {
	k := &tracking{term: t, services: make(map[string]*mlflow.Service), unsettled: make(map[string]bool), unseen: make(map[string]bool), heard: make(map[string]time.Time)}
	t.store.view(func(m *state.Machine) { // An earlier leader may have heard more than it could tell.
		for _, id := range m.LoggedRuns() {
			k.unsettled[id], k.unseen[id] = true, true
		}
	})
	k.service = mlflow.New(k, t.blobs, rbac.DefaultTeam)
	return k
}

// Track answers MLflow's client.
func (s *controlService) Track(ctx context.Context, request *weirv1.TrackRequest) (*weirv1.TrackResponse, error) {
	t := callOf(ctx).term
	if !t.soonHas(ctx, state.RuleLogged) {
		return nil, status.Error(codes.FailedPrecondition, "logging runs from an external script requires the newest release on all coordinators; see 'weir coordinator ls'")
	}
	// What does not exist gets the answer that says so.
	_, need := t.tracking.service.Needs(request.GetMethod(), request.GetPath())
	if need.Right > rbac.None {
		of := ofItsTeam
		if need.Makes {
			of = ofOwnTeam
		}
		if err := people(need.Right, of, false).allows(callOf(ctx).caller); err != nil {
			return nil, status.Error(codes.PermissionDenied, err.Error())
		}
	}
	service, ctx, err := t.tracking.serviceFor(ctx, need.Right)
	if err != nil {
		return nil, err
	}
	return service.Answer(ctx, request)
}

// serviceFor returns what answers MLflow's client for the team that the caller works for, and a context in which there is no other team. The
// call takes a right there.
func (k *tracking) serviceFor(ctx context.Context, right rbac.Right) (*mlflow.Service, context.Context, error) {
	c := callOf(ctx)
	caller := *c.term.caller
	if caller.Team == "" {
		return nil, nil, status.Error(codes.PermissionDenied, caller.Lacks(right, "").Error())
	}
	caller.Named = true
	c.term = c.term.as(caller, right)
	return k.serviceOf(caller.Team), context.WithValue(ctx, callKey{}, c), nil
}

func (k *tracking) serviceOf(team string) *mlflow.Service {
	if team == rbac.DefaultTeam {
		return k.service
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.services[team] == nil {
		k.services[team] = mlflow.New(k, k.blobs, team)
	}
	return k.services[team]
}

// of returns the term of whoever calls, or the leader's own.
func (k *tracking) of(ctx context.Context) *term {
	if t := callOf(ctx).term; t != nil {
		return t
	}
	return k.term
}

// seesFilesOf returns an error unless the run, model or trace with these files belongs to a team that the caller sees.
func (t *term) seesFilesOf(ctx context.Context, owner string) error {
	if t.store.teams == nil {
		return nil
	}
	if _, err := t.findRun(ctx, owner); err == nil {
		return nil
	}
	for _, team := range t.store.teams {
		if t.tracking.serviceOf(team).HasFiles(ctx, owner) {
			return nil
		}
	}
	return fmt.Errorf("%w: run %q", state.ErrNotFound, owner)
}

// Run returns a run by its id.
func (k *tracking) Run(ctx context.Context, id string) (*weirv1.Run, error) {
	return k.of(ctx).findRun(ctx, id)
}

// Known returns a run for those who log to it. It asks nobody whether this coordinator leads: what is logged counts, whoever takes it.
func (k *tracking) Known(ctx context.Context, id string) (*weirv1.Run, error) {
	run, err := k.of(ctx).bareRun(ctx, id)
	if errors.Is(err, state.ErrNotFound) { // People may name it in other ways.
		return k.of(ctx).findRun(ctx, id)
	}
	return run, err
}

// tellLast puts the last values over runs of which the state may lack some.
func (t *term) tellLast(ctx context.Context, found ...*weirv1.Run) error {
	for _, run := range found {
		if run.GetLogged() == nil || t.tracking == nil {
			continue
		}
		t.tracking.mu.Lock()
		unsettled := t.tracking.unsettled[run.Id]
		t.tracking.mu.Unlock()
		if !unsettled {
			continue
		}
		last, err := t.lastValues(ctx, run.Id)
		if err != nil {
			return err
		}
		if run.Logged.Metrics == nil {
			run.Logged.Metrics = make(map[string]*weirv1.LoggedMetric)
		}
		maps.Copy(run.Logged.Metrics, last)
	}
	return nil
}

func (c *Coordinator) lastValues(ctx context.Context, run string) (map[string]*weirv1.LoggedMetric, error) {
	last := make(map[string]*weirv1.LoggedMetric)
	return last, c.histories.Read(ctx, run, func(h *history.History) error {
		for name, v := range h.Last() {
			last[name] = &weirv1.LoggedMetric{Value: v.Value, Step: v.Step, Time: v.Time}
		}
		return nil
	})
}

// Runs returns whole runs that fit a query, as many as a message has room for.
func (k *tracking) Runs(ctx context.Context, q mlflow.Query) ([]*weirv1.Run, int, error) {
	if _, err := k.reflect(ctx); err != nil {
		return nil, 0, err
	}
	query := runs.Query{Filter: q.Filter, Children: true, Skip: q.Skip, Limit: q.Limit, Bytes: pageBytes, MLflow: true}
	switch {
	case q.Deleted:
		query.Deleted, query.DeletedWorkflows = runs.Only, q.DeletedWorkflows
	case q.All:
		query.Deleted = runs.Any
	}
	t := k.of(ctx)
	page, err := t.runs.List(ctx, query)
	if err != nil {
		return nil, 0, err
	}
	whole, err := t.wholeRuns(ctx, page.Runs)
	if err != nil {
		return nil, 0, err
	}
	whole = whole[:fitting(whole)]
	return whole, page.Total, k.tellLast(ctx, whole...)
}

// Workflows returns the names that runs have.
func (k *tracking) Workflows(ctx context.Context) ([]string, error) {
	if _, err := k.reflect(ctx); err != nil {
		return nil, err
	}
	return k.of(ctx).runs.Workflows(ctx)
}

// Begin makes a run that a program logs.
func (k *tracking) Begin(ctx context.Context, run *weirv1.Run, request string) (*weirv1.Run, error) {
	var err error
	if run.Id, err = newRunID(); err != nil {
		return nil, err
	}
	k.hear(run.Id) // before endLost can find it
	if name := callOf(ctx).caller.Name; name != "" {
		run.User = name
	}
	result, err := k.of(ctx).execute(ctx, &weirv1.Entry{RequestId: request, Command: &weirv1.Entry_Submit{Submit: run}})
	if err != nil {
		return nil, err
	}
	return k.changedRun(result.RunID)
}

// Log changes a run. What ends it brings the last values along.
func (k *tracking) Log(ctx context.Context, log *weirv1.RunLog) error {
	if !k.has(state.RuleLateParent) {
		log.Parent = nil // The tag alone is set, which is all that MLflow's client reads.
	}
	if workflow.RunEnded(log.State) {
		last, err := k.lastValues(ctx, log.RunId)
		if err != nil {
			return err
		}
		log.Metrics = last
	}
	k.hear(log.RunId)
	_, err := k.of(ctx).changeRun(ctx, log.RunId, &weirv1.Entry{Command: &weirv1.Entry_LogRun{LogRun: log}})
	return err
}

// Tell stores values of metrics.
func (k *tracking) Tell(ctx context.Context, run *weirv1.Run, told []history.Told) error {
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
	k.hear(run.Id)
	k.mu.Lock()
	k.unsettled[run.Id], k.unseen[run.Id] = true, true
	k.mu.Unlock()
	k.store.bulletins.logged(run.Id)
	return nil
}

// ReadHistory calls f with all values of a run.
func (k *tracking) ReadHistory(ctx context.Context, run string, f func(*history.History) error) error {
	return k.histories.Read(ctx, run, f)
}

// ReadSteps calls f with what each step of a workflow has told.
func (k *tracking) ReadSteps(ctx context.Context, run *weirv1.Run, f func(step string, told *series.Series)) error {
	tellers, err := k.tellers(ctx, run)
	if err != nil {
		return err
	}
	for _, step := range slices.Sorted(maps.Keys(tellers)) {
		if step == loggedStep {
			continue
		}
		if err := k.readSeries(ctx, tellers[step], func(s *series.Series) error { f(step, s); return nil }); err != nil {
			return err
		}
	}
	return nil
}

func (k *tracking) hear(run string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.heard[run] = time.Now()
}

// unseenRuns returns the runs that the index has to look at again, and takes them for seen.
func (k *tracking) unseenRuns() map[string]bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	unseen := k.unseen
	k.unseen = make(map[string]bool)
	return unseen
}

// seeAgain gives back runs at which the index could not look.
func (k *tracking) seeAgain(unseen map[string]bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.Copy(k.unseen, unseen)
}

// settle tells the state the last values of runs that have ended, and ends those whose program has died, until ctx ends.
func (k *tracking) settle(ctx context.Context) {
	for ctx.Err() == nil {
		wait(ctx, nil, time.Now().Add(settlePause))
		if !k.has(state.RuleLogged) {
			continue
		}
		k.mu.Lock()
		unsettled := slices.Sorted(maps.Keys(k.unsettled))
		k.mu.Unlock()
		for _, id := range unsettled {
			if err := k.settleRun(ctx, id); err != nil && ctx.Err() == nil {
				k.logger.Warn("cannot save the latest metrics of a run yet", "run", id, "error", err)
			}
		}
		k.endLost(ctx, time.Now())
	}
}

func (k *tracking) settleRun(ctx context.Context, id string) error {
	run, err := k.bareRun(ctx, id)
	if errors.Is(err, state.ErrNotFound) { // It has been removed.
		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.unsettled, id)
		delete(k.heard, id)
		return nil
	}
	if err != nil || !workflow.RunEnded(run.State) {
		return err
	}
	k.mu.Lock()
	delete(k.unsettled, id) // before the look: what comes after it unsettles the run again
	delete(k.heard, id)
	k.mu.Unlock()
	last, err := k.lastValues(ctx, id)
	same := func(a, b *weirv1.LoggedMetric) bool { return proto.Equal(a, b) }
	if err == nil && !maps.EqualFunc(last, run.GetLogged().GetMetrics(), same) {
		_, err = k.changeRun(ctx, id, &weirv1.Entry{Command: &weirv1.Entry_LogRun{LogRun: &weirv1.RunLog{RunId: id, Metrics: last}}})
	}
	if err != nil {
		k.mu.Lock()
		k.unsettled[id] = true
		k.mu.Unlock()
	}
	return err
}

// endLost ends runs of whose programs nothing was heard for long.
func (k *tracking) endLost(ctx context.Context, now time.Time) {
	var going []string
	k.store.view(func(m *state.Machine) { going = m.GoingLoggedRuns() })
	for _, id := range going {
		k.mu.Lock()
		heard, known := k.heard[id]
		k.mu.Unlock()
		if !known {
			heard = k.started
		}
		if now.Sub(heard) < lostAfter {
			continue
		}
		if err := k.Log(ctx, &weirv1.RunLog{RunId: id, State: weirv1.RunState_RUN_STATE_FAILED, Lost: true}); err != nil {
			k.logger.Warn("cannot mark a run as failed after its logging program stopped responding", "run", id, "error", err)
		}
	}
}

// bareRun is loadRun without the last values.
func (t *term) bareRun(ctx context.Context, id string) (*weirv1.Run, error) {
	run, head, err := t.liveRun(id)
	if errors.Is(err, state.ErrNotFound) {
		record, err := t.record(ctx, head, id)
		return record.GetRun(), err
	}
	return run, err
}
