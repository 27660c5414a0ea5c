package mlflow

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/runs/filter"
)

// experiment is the stored record of an MLflow experiment. Every workflow name is implicitly an experiment, so a record
// exists only for one that was created, tagged, renamed or deleted through this API.
type experiment struct {
	// Names lists all its names, the current one last. Runs keep the name under which they were created.
	Names    []string          `json:"names"`
	Tags     map[string]string `json:"tags,omitempty"`
	Location string            `json:"location,omitempty"`
	Created  int64             `json:"created,omitempty"`
	Updated  int64             `json:"updated,omitempty"`
	Deleted  bool              `json:"deleted,omitempty"`
}

func (e *experiment) name() string { return e.Names[len(e.Names)-1] }

// defaultExperiment holds the runs of clients that set no experiment. Clients hard-code its id.
const defaultExperiment, defaultID = "Default", "0"

// experimentID derives an experiment's id from its original name. Like MLflow's ids, it has 18 digits.
func experimentID(name string) string {
	if name == defaultExperiment {
		return defaultID
	}
	sum := sha256.Sum256([]byte(name))
	const digits = 100_000_000_000_000_000
	return strconv.FormatUint(binary.BigEndian.Uint64(sum[:])%(9*digits)+digits, 10)
}

// allExperiments returns all experiments by id, including the implicit ones.
func (s *Service) allExperiments(ctx context.Context) (map[string]*experiment, error) {
	found, err := s.experiments.all(ctx)
	if err != nil {
		return nil, err
	}
	named := make(map[string]bool)
	for _, e := range found {
		for _, name := range e.Names {
			named[name] = true
		}
	}
	workflows, err := s.cluster.Workflows(ctx)
	for _, name := range append(workflows, defaultExperiment) {
		if !named[name] && found[experimentID(name)] == nil {
			found[experimentID(name)] = &experiment{Names: []string{name}}
		}
	}
	return found, err
}

// experiment returns the experiment with an id.
func (s *Service) experiment(ctx context.Context, id string) (*experiment, error) {
	if err := checkExperimentID(id); err != nil {
		return nil, err
	}
	e, err := s.experiments.get(ctx, id)
	if err != nil || e != nil {
		return e, err
	}
	if id == defaultID {
		return &experiment{Names: []string{defaultExperiment}}, nil
	}
	workflows, err := s.cluster.Workflows(ctx)
	for _, name := range workflows {
		if experimentID(name) == id {
			return &experiment{Names: []string{name}}, nil
		}
	}
	if err == nil {
		err = failf(codeNotFound, "experiment with id %q not found; list experiments with mlflow.search_experiments()", id)
	}
	return nil, err
}

func checkExperimentID(id string) error {
	if _, err := strconv.ParseInt(id, 10, 64); err != nil {
		return failf(codeInvalidValue, "experiment id %.50q: not an integer; mlflow.get_experiment_by_name returns the id for a name", id)
	}
	return nil
}

// checkActive returns an error with the given code if the experiment is deleted.
func (e *experiment) checkActive(code string) error {
	if e.Deleted {
		return failf(code, "experiment %q was deleted; restore it first", e.name())
	}
	return nil
}

// experimentOf returns the id of the experiment that has the runs of a workflow.
func experimentOf(workflow string, all map[string]*experiment) string {
	id := experimentID(workflow)
	if e := all[id]; e != nil && slices.Contains(e.Names, workflow) {
		return id
	}
	for id, e := range all {
		if slices.Contains(e.Names, workflow) {
			return id
		}
	}
	return id
}

type wireExperiment struct {
	ID        string `json:"experiment_id"`
	Name      string `json:"name"`
	Location  string `json:"artifact_location"`
	Lifecycle string `json:"lifecycle_stage"`
	Updated   int64  `json:"last_update_time,omitempty"`
	Created   int64  `json:"creation_time,omitempty"`
	Tags      []pair `json:"tags,omitempty"`
}

func (e *experiment) toWire(id string) wireExperiment {
	return wireExperiment{
		ID: id, Name: e.name(), Location: cmp.Or(e.Location, filesRoot+id), Lifecycle: lifecycleStage(e.Deleted), Updated: e.Updated, Created: e.Created,
		Tags: sortedPairs(e.Tags),
	}
}

func lifecycleStage(deleted bool) string {
	if deleted {
		return "deleted"
	}
	return "active"
}

// sortedPairs returns the entries of a map, sorted by key.
func sortedPairs(values map[string]string) []pair {
	var list []pair
	for _, key := range slices.Sorted(maps.Keys(values)) {
		list = append(list, pair{key, values[key]})
	}
	return list
}

type createExperiment struct {
	Name     string `json:"name"`
	Location string `json:"artifact_location"`
	Tags     []pair `json:"tags"`
}

func checkExperiment(name string) error {
	if strings.TrimSpace(name) == "" || utf8.RuneCountInString(name) > 500 {
		return failf(codeInvalidValue, "experiment name: must have 1 to 500 characters")
	}
	return nil
}

func (s *Service) createExperiment(ctx context.Context, req *createExperiment) (any, error) {
	if err := checkExperiment(req.Name); err != nil {
		return nil, err
	}
	if ownRun(ctx) != "" {
		own, err := s.ownExperiment(ctx, req.Name)
		return map[string]string{"experiment_id": own.ID}, err
	}
	missed := s.misses.consume(req.Name, time.Now())
	all, err := s.allExperiments(ctx)
	if err != nil {
		return nil, err
	}
	id := experimentID(req.Name)
	for other, e := range all {
		if other != id && slices.Contains(e.Names, req.Name) {
			return nil, failf(codeAlreadyExists, "experiment %q was previously named %q, and its earlier runs still use that name", e.name(), req.Name)
		}
	}
	_, err = s.experiments.update(ctx, id, func(e *experiment) (*experiment, error) {
		if e != nil || all[id] != nil {
			if all[id] != nil && all[id].Deleted {
				return nil, failf(codeAlreadyExists, "experiment %q was deleted; restore it or choose another name", req.Name)
			}
			return nil, failf(codeAlreadyExists, "experiment %q already exists", req.Name)
		}
		now := time.Now().UnixMilli()
		return &experiment{Names: []string{req.Name}, Location: req.Location, Created: now, Updated: now, Tags: addPairs(nil, req.Tags)}, nil
	})
	if err != nil && missed && req.Location == "" && len(req.Tags) == 0 && toAPIError(err).Code == codeAlreadyExists {
		if e, getErr := s.experiment(ctx, id); getErr == nil && !e.Deleted { // Another client won the race; see missTracker.
			err = nil
		}
	}
	return map[string]string{"experiment_id": id}, err
}

type experimentRequest struct {
	ID    string `json:"experiment_id"`
	Name  string `json:"experiment_name"`
	New   string `json:"new_name"`
	Key   string `json:"key"`
	Value string `json:"value"`
}

func (s *Service) getExperiment(ctx context.Context, req *experimentRequest) (any, error) {
	if ownRun(ctx) != "" {
		own, err := s.ownExperiment(ctx, req.Name)
		return map[string]wireExperiment{"experiment": own}, err
	}
	e, err := s.experiment(ctx, req.ID)
	if err != nil {
		return nil, err
	}
	return map[string]wireExperiment{"experiment": e.toWire(req.ID)}, nil
}

func (s *Service) getExperimentByName(ctx context.Context, req *experimentRequest) (any, error) {
	if ownRun(ctx) != "" {
		own, err := s.ownExperiment(ctx, req.Name)
		return map[string]wireExperiment{"experiment": own}, err
	}
	all, err := s.allExperiments(ctx)
	if err != nil {
		return nil, err
	}
	for id, e := range all {
		if e.name() == req.Name {
			return map[string]wireExperiment{"experiment": e.toWire(id)}, nil
		}
	}
	s.misses.record(req.Name, time.Now())
	return nil, failf(codeNotFound, "experiment %q not found", req.Name)
}

// changeExperiment applies f to an experiment, creating the record of an implicit one.
func (s *Service) changeExperiment(ctx context.Context, id string, f func(e *experiment) error) (any, error) {
	existing, err := s.experiment(ctx, id)
	if err != nil {
		return nil, err
	}
	_, err = s.experiments.update(ctx, id, func(e *experiment) (*experiment, error) {
		if e == nil {
			e = &experiment{Names: slices.Clone(existing.Names)}
		}
		if e.Tags == nil {
			e.Tags = make(map[string]string)
		}
		return e, f(e)
	})
	return emptyResponse{}, err
}

func (s *Service) renameExperiment(ctx context.Context, req *experimentRequest) (any, error) {
	if err := checkExperiment(req.New); err != nil {
		return nil, err
	}
	all, err := s.allExperiments(ctx)
	if err != nil {
		return nil, err
	}
	return s.changeExperiment(ctx, req.ID, func(e *experiment) error {
		if err := e.checkActive(codeInvalidState); err != nil {
			return err
		}
		for id, other := range all {
			if id != req.ID && slices.Contains(other.Names, req.New) {
				return failf(codeAlreadyExists, "experiment %q already uses or previously used the name %q", other.name(), req.New)
			}
		}
		e.Names = append(slices.DeleteFunc(e.Names, func(name string) bool { return name == req.New }), req.New)
		e.Updated = time.Now().UnixMilli()
		return nil
	})
}

func (s *Service) deleteExperiment(ctx context.Context, req *experimentRequest) (any, error) {
	if req.ID == defaultID {
		return nil, failf(codeInvalidValue, "experiment %q is the default for new runs and cannot be deleted", defaultExperiment)
	}
	return s.changeExperiment(ctx, req.ID, func(e *experiment) error {
		err := e.checkActive(codeNotFound)
		e.Deleted, e.Updated = true, time.Now().UnixMilli()
		return err
	})
}

// restoreExperiment restores an experiment with all its runs, including those deleted individually, as MLflow does.
func (s *Service) restoreExperiment(ctx context.Context, req *experimentRequest) (any, error) {
	e, err := s.experiment(ctx, req.ID)
	if err != nil {
		return nil, err
	}
	if !e.Deleted {
		return nil, failf(codeNotFound, "experiment %q is not deleted", e.name())
	}
	// The runs are restored first, so that repeating the request after an error completes the restore.
	query := Query{Filter: filter.Filter{Conditions: []filter.Condition{ofWorkflows(e.Names)}}, Deleted: true, Limit: 1000}
	for more := true; more; {
		runs, total, err := s.cluster.Runs(ctx, query)
		if err != nil {
			return nil, err
		}
		more = len(runs) > 0 && query.Skip+len(runs) < total
		for _, run := range runs {
			err := s.cluster.Log(ctx, &weirv1.RunLog{RunId: run.Id, Deleted: new(false)})
			if err != nil && toAPIError(err).Code == codeDenied {
				query.Skip++ // A run that the caller may not change stays deleted.
			} else if err != nil {
				return nil, err
			}
		}
	}
	return s.changeExperiment(ctx, req.ID, func(e *experiment) error {
		e.Deleted, e.Updated = false, time.Now().UnixMilli()
		return nil
	})
}

func (s *Service) setExperimentTag(ctx context.Context, req *experimentRequest) (any, error) {
	if err := checkKey(req.Key); err != nil {
		return nil, err
	}
	return s.changeExperiment(ctx, req.ID, func(e *experiment) error {
		e.Tags[req.Key] = req.Value
		return e.checkActive(codeInvalidValue)
	})
}

func (s *Service) deleteExperimentTag(ctx context.Context, req *experimentRequest) (any, error) {
	return s.changeExperiment(ctx, req.ID, func(e *experiment) error {
		if err := e.checkActive(codeInvalidValue); err != nil {
			return err
		}
		if _, ok := e.Tags[req.Key]; !ok {
			return failf(codeNotFound, "experiment %q has no tag %q", e.name(), req.Key)
		}
		delete(e.Tags, req.Key)
		return nil
	})
}

type searchExperiments struct {
	searchRequest
	View string `json:"view_type"`
}

var experimentSearch = searchSpec{
	attributes: []string{"creation_time", "experiment_id", "last_update_time", "name"},
	order:      "creation_time DESC, experiment_id", tieBreakers: "creation_time DESC, experiment_id", defaultLimit: 1000,
}

func (s *Service) searchExperiments(ctx context.Context, req *searchExperiments) (any, error) {
	all, err := s.allExperiments(ctx)
	if err != nil {
		return nil, err
	}
	var found []searchItem[wireExperiment]
	for id, e := range all {
		if req.View != "ALL" && e.Deleted != (req.View == "DELETED_ONLY") {
			continue
		}
		found = append(found, searchItem[wireExperiment]{wire: e.toWire(id), tags: e.Tags, attributes: map[string]any{
			"name": e.name(), "experiment_id": id, "creation_time": e.Created, "last_update_time": e.Updated,
		}})
	}
	page, next, err := paginate(found, req.searchRequest, experimentSearch)
	return struct {
		Experiments []wireExperiment `json:"experiments"`
		Next        string           `json:"next_page_token,omitempty"`
	}{page, next}, err
}
