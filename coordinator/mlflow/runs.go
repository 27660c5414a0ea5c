package mlflow

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/state/runs/summary"
	"github.com/weir-ml/weir/state/runview"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// MLflow system tags that map to fields of a run. They are also stored as tags, for filters.
const (
	nameTag   = "mlflow.runName"
	noteTag   = "mlflow.note.content"
	userTag   = "mlflow.user"
	parentTag = summary.ParentTag
)

// NestedStep is the pseudo-step in Run.parent of a nested MLflow run.
const NestedStep = "nested"

// statusNames maps run states to MLflow's status names.
var statusNames = map[weirv1.RunState]string{
	weirv1.RunState_RUN_STATE_PENDING: "SCHEDULED", weirv1.RunState_RUN_STATE_RUNNING: "RUNNING", weirv1.RunState_RUN_STATE_SUCCEEDED: "FINISHED",
	weirv1.RunState_RUN_STATE_FAILED: "FAILED", weirv1.RunState_RUN_STATE_CANCELLED: "KILLED",
}

func parseStatus(status string) (weirv1.RunState, error) {
	for s, name := range statusNames {
		if name == status {
			return s, nil
		}
	}
	if status == "" {
		return weirv1.RunState_RUN_STATE_UNSPECIFIED, nil
	}
	return 0, failf(codeInvalidValue, "invalid run status %q; use RUNNING, SCHEDULED, FINISHED, FAILED or KILLED", status)
}

type wireRun struct {
	Info    wireInfo    `json:"info"`
	Data    wireData    `json:"data"`
	Inputs  wireInputs  `json:"inputs"`
	Outputs wireOutputs `json:"outputs"`
}

type wireInfo struct {
	ID         string `json:"run_id"`
	UUID       string `json:"run_uuid"`
	Name       string `json:"run_name"`
	Experiment string `json:"experiment_id"`
	User       string `json:"user_id"`
	Status     string `json:"status"`
	Start      int64  `json:"start_time"`
	End        int64  `json:"end_time,omitempty"`
	Files      string `json:"artifact_uri"`
	Lifecycle  string `json:"lifecycle_stage"`
}

type wireData struct {
	Metrics []wireMetric `json:"metrics,omitempty"`
	Params  []pair       `json:"params,omitempty"`
	Tags    []pair       `json:"tags,omitempty"`
}

// runToWire converts a run to its MLflow representation.
func runToWire(run *weirv1.Run, all map[string]*experiment) wireRun {
	id := summary.MLflowID(run.Id)
	logged := run.GetLogged()
	experiment := experimentOf(run.Workflow, all)
	name := cmp.Or(logged.GetName(), run.Workflow)
	w := wireRun{Info: wireInfo{
		ID: id, UUID: id, Name: name, Experiment: experiment, User: run.User, Status: statusNames[run.State],
		Start: toMillis(cmp.Or(run.StartedAt, run.SubmittedAt)), End: toMillis(run.EndedAt), Files: filesOfRun(experiment, id),
		Lifecycle: lifecycleStage(logged.GetDeletedAt() != nil || (all[experiment] != nil && all[experiment].Deleted)),
	}}
	tags := maps.Clone(run.Tags)
	if tags == nil {
		tags = make(map[string]string)
	}
	tags[nameTag] = name
	for tag, value := range map[string]string{userTag: run.User, noteTag: run.Note} {
		if value != "" {
			tags[tag] = value
		}
	}
	if parent, ok := summary.MLflowParent(run.Parent, run.Tags); ok {
		tags[parentTag] = parent
	}
	w.Data.Tags = sortedPairs(tags)
	params := make(map[string]string)
	metrics := make(map[string]*weirv1.LoggedMetric)
	if logged.GetAlone() {
		for name, value := range run.Inputs {
			params[name] = settingToParam(value)
		}
	} else {
		meta := summary.Of(run)
		for name, value := range meta.Params {
			params[name] = settingToParam(value)
		}
		for name, value := range meta.Metrics {
			metrics[name] = &weirv1.LoggedMetric{Value: value, Time: toMillis(cmp.Or(run.EndedAt, run.StartedAt, run.SubmittedAt))}
		}
	}
	maps.Copy(metrics, logged.GetMetrics())
	w.Data.Params = sortedPairs(params)
	w.Data.Metrics = metricsToWire(metrics)
	w.Inputs, w.Outputs = inputsToWire(logged)
	return w
}

func toMillis(t *timestamppb.Timestamp) int64 {
	if t == nil {
		return 0
	}
	return t.AsTime().UnixMilli()
}

// fromMillis converts Unix milliseconds. It returns nil if they are out of range, as when a program sends microseconds.
func fromMillis(milliseconds jsonInt) *timestamppb.Timestamp {
	if t := timestamppb.New(time.UnixMilli(int64(milliseconds))); milliseconds > 0 && t.IsValid() {
		return t
	}
	return nil
}

type createRun struct {
	Experiment string  `json:"experiment_id"`
	User       string  `json:"user_id"`
	Name       string  `json:"run_name"`
	Start      jsonInt `json:"start_time"`
	Tags       []pair  `json:"tags"`
}

func (s *Service) createRun(ctx context.Context, req *createRun) (any, error) {
	if ownRun(ctx) != "" {
		return s.reopenOwnRun(ctx, req)
	}
	id := cmp.Or(req.Experiment, defaultID)
	e, err := s.experiment(ctx, id)
	if err != nil {
		return nil, err
	}
	if err := e.checkActive(codeInvalidValue); err != nil {
		return nil, err
	}
	run := &weirv1.Run{
		Workflow: e.name(), State: weirv1.RunState_RUN_STATE_RUNNING, User: req.User, StartedAt: cmp.Or(fromMillis(req.Start), timestamppb.Now()),
		Tags: addPairs(nil, req.Tags), Logged: &weirv1.Logged{Alone: true, Name: req.Name},
	}
	run.User = cmp.Or(callerOf(ctx).user, run.Tags[userTag], run.User)
	run.Note = run.Tags[noteTag]
	if tag := run.Tags[nameTag]; tag != "" && req.Name != "" && tag != req.Name {
		return nil, failf(codeInvalidValue, "run_name %q conflicts with the %s tag (%q); set only one of them", req.Name, nameTag, tag)
	}
	run.Logged.Name = cmp.Or(run.Logged.Name, run.Tags[nameTag])
	if run.Parent, err = s.resolveParent(ctx, run.Tags[parentTag], math.MaxUint64); err != nil {
		return nil, err
	}
	created, err := s.cluster.CreateRun(ctx, run, callerOf(ctx).request)
	if err != nil {
		return nil, err
	}
	if created.Logged.Name == "" { // The default name needs the run number, which was just assigned.
		created.Logged.Name = fmt.Sprintf("run %d", created.Number)
		if err := s.cluster.Log(ctx, &weirv1.RunLog{RunId: created.Id, Name: &created.Logged.Name}); err != nil {
			return nil, err
		}
	}
	return map[string]wireRun{"run": runToWire(created, map[string]*experiment{id: e})}, nil
}

// resolveParent returns Run.parent for the run with this number, given its parent tag. MLflow accepts any tag value,
// but only an existing, older run becomes the parent, which rules out cycles.
func (s *Service) resolveParent(ctx context.Context, tag string, number uint64) (string, error) {
	if tag == "" {
		return "", nil
	}
	parent, err := s.cluster.RunForLogging(ctx, ParseID(tag))
	switch {
	case err == nil && parent.Number < number:
		return parent.Id + "/" + NestedStep + "/0", nil
	case err == nil, toAPIError(err).Code == codeNotFound, toAPIError(err).Code == codeInvalidValue:
		return "", nil
	}
	return "", err
}

// runRef identifies a run in a request. Older clients send run_uuid.
type runRef struct {
	ID   string `json:"run_id"`
	UUID string `json:"run_uuid"`
}

func (req runRef) id() string { return ParseID(cmp.Or(req.ID, req.UUID)) }

// run returns the run that req refers to.
func (s *Service) run(ctx context.Context, req runRef) (*weirv1.Run, error) {
	if req.id() == "" {
		return nil, failf(codeInvalidValue, "run_id: must not be empty")
	}
	run, err := s.cluster.RunForLogging(ctx, req.id())
	if err != nil && toAPIError(err).Code == codeNotFound {
		err = failf(codeNotFound, "run %q not found", cmp.Or(req.ID, req.UUID))
	}
	if err == nil {
		err = checkOwnRun(ctx, run.Id)
	}
	return run, err
}

// activeRun is like Service.run, but fails if the run or its experiment is deleted.
func (s *Service) activeRun(ctx context.Context, req runRef) (*weirv1.Run, error) {
	run, err := s.run(ctx, req)
	if err != nil {
		return nil, err
	}
	if run.GetLogged().GetDeletedAt() != nil {
		return nil, failf(codeInvalidValue, "run %s was deleted; restore it first", summary.MLflowID(run.Id))
	}
	if !run.GetLogged().GetAlone() { // A workflow's steps can log even if its experiment is deleted.
		return run, nil
	}
	return run, s.checkExperimentOf(ctx, run)
}

// checkExperimentOf returns an error if the experiment of a run is deleted.
func (s *Service) checkExperimentOf(ctx context.Context, run *weirv1.Run) error {
	deleted, err := s.experiments.exists(ctx, func(e *experiment) bool { return e.Deleted && slices.Contains(e.Names, run.Workflow) })
	if err == nil && deleted {
		err = failf(codeInvalidValue, "run %s: its experiment was deleted; restore the experiment first", summary.MLflowID(run.Id))
	}
	return err
}

// changeRun applies log to an active run.
func (s *Service) changeRun(ctx context.Context, req runRef, log *weirv1.RunLog) (*weirv1.Run, error) {
	run, err := s.activeRun(ctx, req)
	if err != nil {
		return nil, err
	}
	if tag, set := log.Tags[parentTag]; (set || slices.Contains(log.RemovedTags, parentTag)) && run.GetLogged().GetAlone() {
		parent, err := s.resolveParent(ctx, tag, run.Number)
		if err != nil {
			return nil, err
		}
		log.Parent = &parent
	}
	log.RunId = run.Id
	return run, s.cluster.Log(ctx, log)
}

func (s *Service) getRun(ctx context.Context, req *runRef) (any, error) {
	run, err := s.run(ctx, *req)
	if err != nil {
		return nil, err
	}
	if run, err = s.cluster.Run(ctx, run.Id); err != nil {
		return nil, err
	}
	all, err := s.allExperiments(ctx)
	if err != nil {
		return nil, err
	}
	w := runToWire(run, all)
	if !run.GetLogged().GetAlone() {
		err = s.cluster.ReadSteps(ctx, run, func(step string, metrics *series.Series) {
			for _, metric := range metrics.Metrics() {
				n := metrics.Count(metric)
				last := metrics.ColumnPart(metric, n-1, n)
				point := wireMetric{Key: step + "." + metric, Value: jsonFloat(last.Values[0]), Time: jsonInt(last.Times[0]), Step: jsonInt(last.Steps[0])}
				i := slices.IndexFunc(w.Data.Metrics, func(m wireMetric) bool { return m.Key == point.Key })
				if _, isReported := runview.Step(run, step).GetMetrics()[metric]; isReported && i >= 0 && run.EndedAt != nil {
					w.Data.Metrics[i].Time, w.Data.Metrics[i].Step = point.Time, point.Step // The summary has only the value.
				} else {
					w.Data.Metrics = append(w.Data.Metrics, point)
				}
			}
		})
	}
	return map[string]wireRun{"run": w}, err
}

type updateRun struct {
	runRef
	Status string  `json:"status"`
	End    jsonInt `json:"end_time"`
	Name   string  `json:"run_name"`
}

func (s *Service) updateRun(ctx context.Context, req *updateRun) (any, error) {
	status, err := parseStatus(req.Status)
	if err != nil {
		return nil, err
	}
	log := &weirv1.RunLog{State: status, EndedAt: fromMillis(req.End)}
	if req.Name != "" {
		log.Name, log.Tags = &req.Name, map[string]string{nameTag: req.Name}
	}
	run, err := s.changeRun(ctx, req.runRef, log)
	if err != nil {
		return nil, err
	}
	if run, err = s.cluster.Run(ctx, run.Id); err != nil {
		return nil, err
	}
	all, err := s.allExperiments(ctx)
	return map[string]wireInfo{"run_info": runToWire(run, all).Info}, err
}

func (s *Service) deleteRun(ctx context.Context, req *runRef) (any, error) {
	run, err := s.run(ctx, *req)
	if err != nil {
		return nil, err
	}
	return emptyResponse{}, s.cluster.Log(ctx, &weirv1.RunLog{RunId: run.Id, Deleted: new(true)})
}

func (s *Service) restoreRun(ctx context.Context, req *runRef) (any, error) {
	run, err := s.run(ctx, *req)
	if err == nil {
		err = s.checkExperimentOf(ctx, run)
	}
	if err != nil {
		return nil, err
	}
	return emptyResponse{}, s.cluster.Log(ctx, &weirv1.RunLog{RunId: run.Id, Deleted: new(false)})
}

type runKeyValue struct {
	runRef
	pair
}

func (s *Service) logParam(ctx context.Context, req *runKeyValue) (any, error) {
	if err := checkKey(req.Key); err != nil {
		return nil, err
	}
	_, err := s.changeRun(ctx, req.runRef, &weirv1.RunLog{Settings: map[string]string{req.Key: paramToSetting(req.Value)}})
	return emptyResponse{}, err
}

func (s *Service) setTag(ctx context.Context, req *runKeyValue) (any, error) {
	log := new(weirv1.RunLog)
	addTags(log, []pair{req.pair})
	_, err := s.changeRun(ctx, req.runRef, log)
	return emptyResponse{}, err
}

// addTags adds tags to log, and sets the run fields that system tags map to.
func addTags(log *weirv1.RunLog, tags []pair) {
	log.Tags = make(map[string]string)
	for _, tag := range tags {
		log.Tags[tag.Key] = tag.Value
		switch tag.Key {
		case nameTag:
			log.Name = &tag.Value
		case noteTag:
			log.Note = &tag.Value
		}
	}
}

func (s *Service) deleteTag(ctx context.Context, req *runKeyValue) (any, error) {
	run, err := s.activeRun(ctx, req.runRef)
	if err != nil {
		return nil, err
	}
	if _, ok := run.Tags[req.Key]; !ok {
		return nil, failf(codeNotFound, "run %s has no tag %q", summary.MLflowID(run.Id), req.Key)
	}
	log := &weirv1.RunLog{RemovedTags: []string{req.Key}}
	if req.Key == noteTag {
		log.Note = new("")
	}
	_, err = s.changeRun(ctx, req.runRef, log)
	return emptyResponse{}, err
}
