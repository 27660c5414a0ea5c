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
	"github.com/weir-ml/weir/coordinator/runs/summary"
	"github.com/weir-ml/weir/internal/series"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Tags by which clients say what a run has a place of its own for. They are kept as tags too, for filters.
const (
	nameTag   = "mlflow.runName"
	noteTag   = "mlflow.note.content"
	userTag   = "mlflow.user"
	parentTag = summary.ParentTag
)

// NestedStep stands in Run.parent where a step would stand if that had started the run.
const NestedStep = "nested"

// statuses has MLflow's names of how a run is.
var statuses = map[weirv1.RunState]string{
	weirv1.RunState_RUN_STATE_PENDING: "SCHEDULED", weirv1.RunState_RUN_STATE_RUNNING: "RUNNING", weirv1.RunState_RUN_STATE_SUCCEEDED: "FINISHED",
	weirv1.RunState_RUN_STATE_FAILED: "FAILED", weirv1.RunState_RUN_STATE_CANCELLED: "KILLED",
}

func readStatus(status string) (weirv1.RunState, error) {
	for s, name := range statuses {
		if name == status {
			return s, nil
		}
	}
	if status == "" {
		return weirv1.RunState_RUN_STATE_UNSPECIFIED, nil
	}
	return 0, failf(invalidValue, "invalid run status %q; use RUNNING, SCHEDULED, FINISHED, FAILED or KILLED", status)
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

// writeRun returns a run as a client sees it.
func writeRun(run *weirv1.Run, all map[string]*experiment) wireRun {
	id := writeID(run.Id)
	logged := run.GetLogged()
	experiment := experimentOf(run.Workflow, all)
	name := cmp.Or(logged.GetName(), run.Workflow)
	w := wireRun{Info: wireInfo{
		ID: id, UUID: id, Name: name, Experiment: experiment, User: run.User, Status: statuses[run.State],
		Start: milliseconds(cmp.Or(run.StartedAt, run.SubmittedAt)), End: milliseconds(run.EndedAt), Files: filesOfRun(experiment, id),
		Lifecycle: lifecycle(logged.GetDeletedAt() != nil || all[experiment] != nil && all[experiment].Deleted),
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
	w.Data.Tags = pairs(tags)
	params, metrics := make(map[string]string), make(map[string]*weirv1.LoggedMetric)
	if logged.GetAlone() {
		for name, value := range run.Inputs {
			params[name] = readSetting(value)
		}
	} else {
		about := summary.Of(run)
		for name, value := range about.Params {
			params[name] = readSetting(value)
		}
		for name, value := range about.Metrics {
			metrics[name] = &weirv1.LoggedMetric{Value: value, Time: milliseconds(cmp.Or(run.EndedAt, run.StartedAt, run.SubmittedAt))}
		}
	}
	maps.Copy(metrics, logged.GetMetrics())
	w.Data.Params = pairs(params)
	w.Data.Metrics = writeMetrics(metrics)
	w.Inputs, w.Outputs = writeInputs(logged)
	return w
}

func milliseconds(t *timestamppb.Timestamp) int64 {
	if t == nil {
		return 0
	}
	return t.AsTime().UnixMilli()
}

// timestamp returns a time, or nil for one that no calendar has: some programs count in microseconds.
func timestamp(milliseconds integer) *timestamppb.Timestamp {
	if t := timestamppb.New(time.UnixMilli(int64(milliseconds))); milliseconds > 0 && t.IsValid() {
		return t
	}
	return nil
}

type createRun struct {
	Experiment string  `json:"experiment_id"`
	User       string  `json:"user_id"`
	Name       string  `json:"run_name"`
	Start      integer `json:"start_time"`
	Tags       []pair  `json:"tags"`
}

func (s *Service) createRun(ctx context.Context, q *createRun) (any, error) {
	id := cmp.Or(q.Experiment, defaultID)
	e, err := s.experiment(ctx, id)
	if err != nil {
		return nil, err
	}
	if err := e.checkActive(invalidValue); err != nil {
		return nil, err
	}
	run := &weirv1.Run{
		Workflow: e.name(), State: weirv1.RunState_RUN_STATE_RUNNING, User: q.User, StartedAt: cmp.Or(timestamp(q.Start), timestamppb.Now()),
		Tags: make(map[string]string), Logged: &weirv1.Logged{Alone: true, Name: q.Name},
	}
	for _, tag := range q.Tags {
		run.Tags[tag.Key] = tag.Value
	}
	run.User, run.Note = cmp.Or(callerOf(ctx).user, run.Tags[userTag], run.User), run.Tags[noteTag]
	if tag := run.Tags[nameTag]; tag != "" && q.Name != "" && tag != q.Name {
		return nil, failf(invalidValue, "run_name %q conflicts with the %s tag (%q); set only one of them", q.Name, nameTag, tag)
	}
	run.Logged.Name = cmp.Or(run.Logged.Name, run.Tags[nameTag])
	if run.Parent, err = s.nestIn(ctx, run.Tags[parentTag], math.MaxUint64); err != nil {
		return nil, err
	}
	made, err := s.cluster.Begin(ctx, run, callerOf(ctx).request)
	if err != nil {
		return nil, err
	}
	if made.Logged.Name == "" { // It has a number only now.
		made.Logged.Name = fmt.Sprintf("run %d", made.Number)
		if err := s.cluster.Log(ctx, &weirv1.RunLog{RunId: made.Id, Name: &made.Logged.Name}); err != nil {
			return nil, err
		}
	}
	return map[string]wireRun{"run": writeRun(made, map[string]*experiment{id: e})}, nil
}

// nestIn returns Run.parent for the run with a number whose tag names a parent. MLflow accepts any value of the tag,
// but only an existing run that is older becomes the parent, so that parents never form a cycle.
func (s *Service) nestIn(ctx context.Context, tag string, number uint64) (string, error) {
	if tag == "" {
		return "", nil
	}
	parent, err := s.cluster.Known(ctx, ReadID(tag))
	switch {
	case err == nil && parent.Number < number:
		return parent.Id + "/" + NestedStep + "/0", nil
	case err == nil, failureOf(err).Code == notThere, failureOf(err).Code == invalidValue:
		return "", nil
	}
	return "", err
}

// byRun names a run; older clients call its id differently.
type byRun struct {
	ID   string `json:"run_id"`
	UUID string `json:"run_uuid"`
}

func (q byRun) id() string { return ReadID(cmp.Or(q.ID, q.UUID)) }

// run returns the run that a request names.
func (s *Service) run(ctx context.Context, q byRun) (*weirv1.Run, error) {
	if q.id() == "" {
		return nil, failf(invalidValue, "run_id: must not be empty")
	}
	run, err := s.cluster.Known(ctx, q.id())
	if err != nil && failureOf(err).Code == notThere {
		err = failf(notThere, "run %q not found", cmp.Or(q.ID, q.UUID))
	}
	return run, err
}

// activeRun returns the run that a request names, if it accepts changes.
func (s *Service) activeRun(ctx context.Context, q byRun) (*weirv1.Run, error) {
	run, err := s.run(ctx, q)
	if err != nil {
		return nil, err
	}
	if run.GetLogged().GetDeletedAt() != nil {
		return nil, failf(invalidValue, "run %s was deleted; restore it first", writeID(run.Id))
	}
	if !run.GetLogged().GetAlone() { // The steps of a workflow log whatever happens to its experiment.
		return run, nil
	}
	return run, s.checkExperimentOf(ctx, run)
}

// checkExperimentOf returns an error if the experiment of a run is deleted.
func (s *Service) checkExperimentOf(ctx context.Context, run *weirv1.Run) error {
	deleted, err := s.experiments.exists(ctx, func(e *experiment) bool { return e.Deleted && slices.Contains(e.Names, run.Workflow) })
	if err == nil && deleted {
		err = failf(invalidValue, "run %s: its experiment was deleted; restore the experiment first", writeID(run.Id))
	}
	return err
}

// change checks that a run takes changes, and logs one.
func (s *Service) change(ctx context.Context, q byRun, log *weirv1.RunLog) (*weirv1.Run, error) {
	run, err := s.activeRun(ctx, q)
	if err != nil {
		return nil, err
	}
	if tag, set := log.Tags[parentTag]; (set || slices.Contains(log.RemovedTags, parentTag)) && run.GetLogged().GetAlone() {
		parent, err := s.nestIn(ctx, tag, run.Number)
		if err != nil {
			return nil, err
		}
		log.Parent = &parent
	}
	log.RunId = run.Id
	return run, s.cluster.Log(ctx, log)
}

func (s *Service) getRun(ctx context.Context, q *byRun) (any, error) {
	run, err := s.run(ctx, *q)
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
	w := writeRun(run, all)
	if !run.GetLogged().GetAlone() {
		err = s.cluster.ReadSteps(ctx, run, func(step string, told *series.Series) {
			for _, metric := range told.Metrics() {
				c := told.Column(metric)
				last := len(c.Steps) - 1
				w.Data.Metrics = append(w.Data.Metrics, wireMetric{
					Key: step + "." + metric, Value: number(c.Values[last]), Time: integer(c.Times[last]), Step: integer(c.Steps[last]),
				})
			}
		})
	}
	return map[string]wireRun{"run": w}, err
}

type updateRun struct {
	byRun
	Status string  `json:"status"`
	End    integer `json:"end_time"`
	Name   string  `json:"run_name"`
}

func (s *Service) updateRun(ctx context.Context, q *updateRun) (any, error) {
	status, err := readStatus(q.Status)
	if err != nil {
		return nil, err
	}
	log := &weirv1.RunLog{State: status, EndedAt: timestamp(q.End)}
	if q.Name != "" {
		log.Name, log.Tags = &q.Name, map[string]string{nameTag: q.Name}
	}
	run, err := s.change(ctx, q.byRun, log)
	if err != nil {
		return nil, err
	}
	if run, err = s.cluster.Run(ctx, run.Id); err != nil {
		return nil, err
	}
	all, err := s.allExperiments(ctx)
	return map[string]wireInfo{"run_info": writeRun(run, all).Info}, err
}

func (s *Service) deleteRun(ctx context.Context, q *byRun) (any, error) {
	run, err := s.run(ctx, *q)
	if err != nil {
		return nil, err
	}
	return nothing{}, s.cluster.Log(ctx, &weirv1.RunLog{RunId: run.Id, Deleted: proto.Bool(true)})
}

func (s *Service) restoreRun(ctx context.Context, q *byRun) (any, error) {
	run, err := s.run(ctx, *q)
	if err == nil {
		err = s.checkExperimentOf(ctx, run)
	}
	if err != nil {
		return nil, err
	}
	return nothing{}, s.cluster.Log(ctx, &weirv1.RunLog{RunId: run.Id, Deleted: proto.Bool(false)})
}

type keyOfRun struct {
	byRun
	pair
}

func (s *Service) logParam(ctx context.Context, q *keyOfRun) (any, error) {
	if err := checkKey(q.Key); err != nil {
		return nil, err
	}
	_, err := s.change(ctx, q.byRun, &weirv1.RunLog{Settings: map[string]string{q.Key: writeSetting(q.Value)}})
	return nothing{}, err
}

func (s *Service) setTag(ctx context.Context, q *keyOfRun) (any, error) {
	log := new(weirv1.RunLog)
	addTags(log, []pair{q.pair})
	_, err := s.change(ctx, q.byRun, log)
	return nothing{}, err
}

// addTags sets tags, and what they stand for.
func addTags(log *weirv1.RunLog, tags []pair) {
	log.Tags = make(map[string]string)
	for _, tag := range tags {
		switch log.Tags[tag.Key] = tag.Value; tag.Key {
		case nameTag:
			log.Name = &tag.Value
		case noteTag:
			log.Note = &tag.Value
		}
	}
}

func (s *Service) deleteTag(ctx context.Context, q *keyOfRun) (any, error) {
	run, err := s.activeRun(ctx, q.byRun)
	if err != nil {
		return nil, err
	}
	if _, has := run.Tags[q.Key]; !has {
		return nil, failf(notThere, "run %s has no tag %q", writeID(run.Id), q.Key)
	}
	log := &weirv1.RunLog{RemovedTags: []string{q.Key}}
	if q.Key == noteTag {
		log.Note = proto.String("")
	}
	_, err = s.change(ctx, q.byRun, log)
	return nothing{}, err
}
