package models

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/runs/summary"
	"github.com/weir-ml/weir/state/runview"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ListModels lists model versions, or one summary per model.
func (h Handler) ListModels(ctx context.Context, request *weirv1.ListModelsRequest) (*weirv1.ListModelsResponse, error) {
	c := h.newCall(ctx)
	response := new(weirv1.ListModelsResponse)
	if !request.GetSummaries() {
		err := c.Read(ctx, func(m *state.Machine) { response.Versions = m.Models(request.GetModel()) })
		hideForeignUses(ctx, c, response.Versions...)
		if err == nil && request.GetModel() != "" {
			c.addScores(ctx, response.Versions)
		}
		return response, err
	}
	err := c.Read(ctx, func(m *state.Machine) { response.Summaries, response.Total = m.SummarizeModels(request) })
	newest := make([]*weirv1.ModelVersion, len(response.Summaries))
	for i, model := range response.Summaries {
		newest[i] = model.Newest
	}
	hideForeignUses(ctx, c, newest...)
	c.addScores(ctx, newest)
	return response, err
}

// scoreCache caches the metrics of the finished runs that created models, by run id.
type scoreCache struct {
	mu    sync.Mutex // guards byRun
	byRun map[string]*score
}

type score struct {
	run       uint64
	main      string // name of the run's main metric
	metrics   map[string]float64
	direction summary.Direction // the direction of the main metric
	refits    map[string]string // the output refit_of by step
}

const (
	// maxScores limits the size of scoreCache, and maxScoredVersions the versions in a response that get a score,
	// newest first.
	maxScores         = 10_000
	maxScoredVersions = 500
)

// get returns the cached scores of the versions' runs, and the ids of the runs that are not cached.
func (s *scoreCache) get(versions []*weirv1.ModelVersion) (known map[string]*score, missing []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	known = make(map[string]*score)
	for _, v := range versions {
		if found := s.byRun[v.RunId]; found != nil {
			known[v.RunId] = found
		} else if v.RunId != "" && !slices.Contains(missing, v.RunId) {
			missing = append(missing, v.RunId)
		}
	}
	return known, missing
}

func (s *scoreCache) put(id string, sc *score) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byRun == nil || len(s.byRun) >= maxScores {
		s.byRun = make(map[string]*score)
	}
	s.byRun[id] = sc
}

// addScores sets the main metric of each version from its run. It skips runs that cannot be read.
func (c *call) addScores(ctx context.Context, versions []*weirv1.ModelVersion) {
	versions = versions[max(len(versions)-maxScoredVersions, 0):]
	known, others := c.scores.get(versions)
	var runs []*weirv1.Run
	var ended []string
	c.View(func(m *state.Machine) {
		for _, id := range others {
			if run, err := m.FindRun(id); err == nil {
				runs = append(runs, run)
			} else {
				ended = append(ended, id)
			}
		}
	})
	records, err := c.Archive().Records(ctx, ended)
	if err != nil {
		c.Logger().Debug("cannot read run metrics for the model list", "error", err)
	}
	for _, record := range records {
		runs = append(runs, record.Run)
	}
	for _, run := range runs {
		s := summary.Of(run)
		known[run.Id] = &score{s.Number, s.MainMetric, s.Metrics, summary.DirectionOf(run, s.MainMetric), refitsOf(run)}
		if workflow.RunEnded(run.State) {
			c.scores.put(run.Id, known[run.Id])
		}
	}
	// To make scores comparable, all versions of a model use the newest version's main metric, if they have that metric.
	common := make(map[string]string)
	for _, v := range versions {
		if sc := known[v.RunId]; sc != nil && sc.main != "" {
			common[v.Model] = sc.main
		}
	}
	for _, v := range versions {
		sc := known[v.RunId]
		if sc == nil {
			continue
		}
		v.Run, v.Metric, v.RefitOf = sc.run, sc.main, sc.refits[v.Step]
		if _, ok := sc.metrics[common[v.Model]]; ok {
			v.Metric = common[v.Model]
		}
		direction := sc.direction
		if v.Metric != sc.main {
			direction = summary.DirectionOf(nil, v.Metric)
		}
		v.Score = sc.metrics[v.Metric]
		v.LowerIsBetter = direction == summary.Lowest
		v.DirectionUnknown = v.Metric != "" && direction == summary.Unknown
	}
}

func refitsOf(run *weirv1.Run) map[string]string {
	refits := make(map[string]string)
	for _, step := range run.Steps {
		if digest := step.Outputs["refit_of"]; digest != "" && workflow.TraitsOf(step.Operator).Exports {
			refits[step.Name] = summary.Text(digest)
		}
	}
	return refits
}

// hideForeignUses removes the runs of other teams from the lineage of versions, which must be copies. The state cannot
// do that alone, because only the archive knows the team of an ended run. A run that cannot be found is hidden too.
func hideForeignUses[V interface {
	GetLineage() *weirv1.Lineage
	GetTeam() string
}](ctx context.Context, c *call, versions ...V) {
	hasSeveralTeams := false
	c.ViewAll(func(m *state.Machine) { hasSeveralTeams = access.SeveralTeams(m.Access()) })
	if c.Teams() == nil || !hasSeveralTeams {
		return
	}
	hidden := make(map[uint64]bool)
	isHidden := func(number uint64) bool {
		if _, known := hidden[number]; !known {
			hidden[number] = !c.isRunVisible(ctx, number)
		}
		return hidden[number]
	}
	for _, version := range versions {
		lineage := version.GetLineage()
		if lineage == nil {
			continue
		}
		listed := len(lineage.UsedBy)
		lineage.UsedBy = slices.DeleteFunc(lineage.UsedBy, isHidden)
		if len(lineage.UsedBy) < listed || !c.Teams().Has(version.GetTeam()) {
			lineage.Uses = uint64(len(lineage.UsedBy)) // The teams of the earlier uses are not recorded.
		}
	}
}

// isRunVisible reports whether a live or archived run is visible to the caller.
func (c *call) isRunVisible(ctx context.Context, number uint64) (seen bool) {
	c.View(func(m *state.Machine) {
		run, err := m.FindRun(strconv.FormatUint(number, 10))
		seen = err == nil && run.Number == number
	})
	if seen || c.Archive() == nil {
		return seen
	}
	_, err := c.Archive().ID(ctx, number)
	return err == nil
}

func (h Handler) AddVersion(ctx context.Context, request *weirv1.AddVersionRequest) (*weirv1.AddVersionResponse, error) {
	c := h.newCall(ctx)
	if err := c.retention.CheckQuota(ctx, c.Team(), request.GetRequestId()); err != nil {
		return nil, err
	}
	added := request.GetVersion()
	if added == nil {
		return nil, status.Error(codes.InvalidArgument, "the 'version' field is missing; set it to an object with 'kind', 'name' and 'value'")
	}
	if added.GetKind() == access.KindModel && request.Append == "" {
		return c.addImported(ctx, request)
	}
	if err := c.checkReadable(ctx, cmp.Or(request.Append, added.GetValue())); err != nil {
		return nil, err
	}
	unlock, err := c.nameLocks.lock(ctx, added.Name)
	if err != nil {
		return nil, err
	}
	defer unlock()
	response := new(weirv1.AddVersionResponse)
	if request.Append != "" {
		if response.Replaced, err = c.appendFiles(ctx, added, request.Append); err != nil {
			return nil, err
		}
	}
	if added.GetDigest() == "" {
		added.Digest = cas.Digest([]byte(added.GetValue()))
	}
	if added.Value, err = cas.New(c.Blobs()).Pack(ctx, added.GetValue()); err != nil {
		return nil, err
	}
	// The lock must be held until the outcome is known, even if the caller has gone.
	entry := &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_AddVersion{AddVersion: added}}
	if err := c.Commit(context.WithoutCancel(ctx), entry); err != nil {
		return nil, err
	}
	c.View(func(m *state.Machine) {
		versions := m.Versions(added.GetKind(), added.GetName())
		for _, version := range versions {
			if version.Digest == added.GetDigest() {
				response.Version = version
			}
		}
		if response.Version == nil && len(versions) > 0 { // This is a retried append, and other appends have happened since.
			response.Version = versions[len(versions)-1]
		}
	})
	hideForeignUses(ctx, c, response.Version)
	return response, nil
}

// addImported registers a version of an imported model. The value is a foreign.Description whose files are already
// stored.
func (c *call) addImported(ctx context.Context, request *weirv1.AddVersionRequest) (*weirv1.AddVersionResponse, error) {
	name := request.GetVersion().GetName()
	if problem := workflow.CheckBase(name); problem != "" { // The name becomes part of a blob key.
		return nil, status.Errorf(codes.InvalidArgument, "%q: %s", name, problem)
	}
	description, err := foreign.ParseUpload([]byte(request.GetVersion().GetValue()))
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "%v", err)
	}
	exported, err := foreign.Register(ctx, c.Blobs(), name, description)
	if err != nil {
		return nil, err
	}
	value, err := json.Marshal(exported)
	if err != nil {
		return nil, err
	}
	added := &weirv1.NamedVersion{Kind: access.KindModel, Name: name, Value: string(value), Digest: exported.Digest, Bytes: uint64(description.Bytes())}
	if request.GetRun() != "" {
		if err := c.linkToRun(ctx, added, request.GetRun(), request.GetStep()); err != nil {
			return nil, err
		}
	}
	if err := c.Commit(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_AddVersion{AddVersion: added}}); err != nil {
		return nil, err
	}
	c.View(func(m *state.Machine) {
		for _, version := range m.Models(name) {
			if version.Digest == exported.Digest {
				added.Version, added.CreatedAt = version.Version, version.CreatedAt
			}
		}
	})
	return &weirv1.AddVersionResponse{Version: added}, nil
}

// linkToRun records which run has saved a model. step is empty for an output of the whole workflow.
func (c *call) linkToRun(ctx context.Context, version *weirv1.NamedVersion, runName, step string) error {
	run, err := c.runs().Find(ctx, runName)
	if err != nil {
		return err
	}
	if step != "" && runview.Step(run, step) == nil {
		return status.Errorf(codes.NotFound, "run %d has no step %.100q", run.Number, step)
	}
	version.RunId = run.Id
	version.Step = step
	version.Lineage = state.Ancestry(run)
	return nil
}

// checkReadable rejects a version value that is not JSON or references files that are not stored.
func (c *call) checkReadable(ctx context.Context, value string) error {
	if value == "" {
		return nil // The state machine reports the missing value.
	}
	digests, err := cas.References(value)
	if !json.Valid([]byte(value)) || err != nil {
		return status.Errorf(codes.InvalidArgument, "the version's 'value' must be JSON, got %.80q; to upload a file, use PUT /api/v1/data/NAME/FILE", value)
	}
	missing, err := cas.New(c.Blobs()).Missing(ctx, digests)
	if err == nil && len(missing) > 0 {
		err = status.Errorf(codes.InvalidArgument, "digest %s not found; upload the file first", missing[0])
	}
	return err
}

func (h Handler) ListVersions(ctx context.Context, request *weirv1.ListVersionsRequest) (*weirv1.ListVersionsResponse, error) {
	response := new(weirv1.ListVersionsResponse)
	c := h.newCall(ctx)
	err := c.Read(ctx, func(m *state.Machine) { response.Versions = m.Versions(request.GetKind(), request.GetName()) })
	hideForeignUses(ctx, c, response.Versions...)
	return response, err
}

func (h Handler) RemoveVersion(ctx context.Context, request *weirv1.RemoveVersionRequest) (*weirv1.RemoveVersionResponse, error) {
	c := h.newCall(ctx)
	inUse := ""
	err := c.Read(ctx, func(m *state.Machine) { inUse = m.InUse(request.GetKind(), request.GetName(), request.GetVersion()) })
	if err != nil {
		return nil, err
	}
	if inUse != "" {
		return nil, status.Error(codes.FailedPrecondition, inUse)
	}
	err = c.Commit(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_RemoveVersion{RemoveVersion: request}})
	return &weirv1.RemoveVersionResponse{}, err
}

func (h Handler) SetAlias(ctx context.Context, request *weirv1.SetAliasRequest) (*weirv1.SetAliasResponse, error) {
	c := h.newCall(ctx)
	response := new(weirv1.SetAliasResponse)
	var err error
	readErr := c.Read(ctx, func(m *state.Machine) {
		response.Previous = m.Alias(request.GetKind(), request.GetName(), request.GetAlias())
		if request.GetVersion() > 0 { // Find's error lists the existing versions.
			_, err = m.Find(request.GetKind(), workflow.Name{Base: request.GetName(), Version: fmt.Sprint(request.GetVersion())})
		}
	})
	if err = errors.Join(readErr, err); err != nil {
		return nil, err
	}
	return response, c.Commit(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_SetAlias{SetAlias: request}})
}

// ShareName grants or revokes another team's use of a registry name.
func (h Handler) ShareName(ctx context.Context, request *weirv1.ShareNameRequest) (*weirv1.ShareNameResponse, error) {
	c := h.newCall(ctx)
	known := request.GetTeam() == rbac.DefaultTeam
	c.ViewAll(func(m *state.Machine) {
		for _, team := range m.Access().GetTeams() {
			known = known || team.Name == request.GetTeam()
		}
	})
	if !known && !request.GetEnded() {
		return nil, leader.UserError(c.SuggestTeam(&access.UnknownTeamError{Name: request.GetTeam()}))
	}
	if err := c.Commit(ctx, &weirv1.Entry{RequestId: request.GetRequestId(), Command: &weirv1.Entry_ShareName{ShareName: request}}); err != nil {
		return nil, leader.UserError(err)
	}
	response := new(weirv1.ShareNameResponse)
	c.View(func(m *state.Machine) { response.Teams = m.SharedWith(request.GetKind(), request.GetName()) })
	return response, nil
}
