package mlflow

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/chain"
	"github.com/weir-ml/weir/workflow"
)

// Registry is the cluster's model registry, whose models clients see as registered models.
type Registry interface {
	// Models returns the versions of a model, or of all models if name is empty.
	Models(ctx context.Context, name string) ([]*weirv1.ModelVersion, error)
	// AddModel makes a new version of a model from files, and returns its number. A call with the files and the source of the newest
	// version returns that version.
	AddModel(ctx context.Context, name string, files []File, source string) (uint64, error)
	// SetAlias points the lowercased alias at a version. Version 0 removes it.
	SetAlias(ctx context.Context, name, alias string, version uint64) error
	// RemoveModels removes versions and their aliases, unless any of the versions is in use.
	RemoveModels(ctx context.Context, versions []*weirv1.ModelVersion) error
	// CheckName returns an error if name is not a valid model name.
	CheckName(name string) error
}

// registeredModel holds the MLflow metadata of a model that the cluster's registry does not store.
type registeredModel struct {
	Created     int64                       `json:"created"`
	Updated     int64                       `json:"updated"`
	Description string                      `json:"description,omitempty"`
	Tags        map[string]string           `json:"tags,omitempty"`
	Versions    map[uint64]*versionMetadata `json:"versions,omitempty"`
}

type wireRegistered struct {
	Name        string        `json:"name"`
	Created     int64         `json:"creation_timestamp"`
	Updated     int64         `json:"last_updated_timestamp"`
	Description string        `json:"description,omitempty"`
	Latest      []wireVersion `json:"latest_versions,omitempty"`
	Tags        []pair        `json:"tags,omitempty"`
	Aliases     []wireAlias   `json:"aliases,omitempty"`
}

type wireAlias struct {
	Alias   string `json:"alias"`
	Version string `json:"version"`
}

// findRegistered returns the metadata of a model and its versions, oldest first. Either may be absent, but not both.
func (s *Service) findRegistered(ctx context.Context, name string) (*registeredModel, []*weirv1.ModelVersion, error) {
	if name == "" {
		return nil, nil, failf(codeInvalidValue, "model name: must not be empty")
	}
	if strings.ContainsAny(name, "/:") {
		return nil, nil, s.cluster.CheckName(name)
	}
	meta, err := s.registered.get(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	versions, err := s.cluster.Models(ctx, name)
	if err == nil && meta == nil && len(versions) == 0 {
		err = failf(codeNotFound, "registered model %q not found", name)
	}
	return meta, versions, err
}

func registeredToWire(name string, meta *registeredModel, versions []*weirv1.ModelVersion) wireRegistered {
	w := wireRegistered{Name: name}
	for _, v := range versions {
		w.Created = cmp.Or(w.Created, toMillis(v.CreatedAt))
		w.Updated = max(w.Updated, toMillis(v.CreatedAt))
		for _, alias := range v.Aliases {
			w.Aliases = append(w.Aliases, wireAlias{alias, strconv.FormatUint(v.Version, 10)})
		}
	}
	if meta != nil {
		w.Created, w.Updated, w.Description, w.Tags = cmp.Or(meta.Created, w.Created), max(meta.Updated, w.Updated), meta.Description, sortedPairs(meta.Tags)
	}
	w.Latest = latestByStage(versions, meta, nil)
	return w
}

// latestByStage returns the newest version of each stage.
func latestByStage(versions []*weirv1.ModelVersion, meta *registeredModel, stages []string) []wireVersion {
	newest := make(map[string]wireVersion)
	for _, v := range versions {
		w := versionToWire(v, meta)
		if len(stages) == 0 || slices.ContainsFunc(stages, func(stage string) bool { return strings.EqualFold(stage, w.Stage) }) {
			newest[w.Stage] = w
		}
	}
	return slices.SortedFunc(maps.Values(newest), func(a, b wireVersion) int { return strings.Compare(a.Stage, b.Stage) })
}

// registeredRequest is the union of the fields of all registry requests.
type registeredRequest struct {
	Name        string   `json:"name"`
	New         string   `json:"new_name"`
	Version     jsonInt  `json:"version"`
	Tags        []pair   `json:"tags"`
	Key         string   `json:"key"`
	Value       string   `json:"value"`
	Description string   `json:"description"`
	Source      string   `json:"source"`
	Run         string   `json:"run_id"`
	Link        string   `json:"run_link"`
	Model       string   `json:"model_id"`
	Alias       string   `json:"alias"`
	Stage       string   `json:"stage"`
	Stages      []string `json:"stages"`
	Archive     jsonBool `json:"archive_existing_versions"`
}

type registeredResponse struct {
	Model wireRegistered `json:"registered_model"`
}

func (s *Service) createRegistered(ctx context.Context, req *registeredRequest) (any, error) {
	if err := s.cluster.CheckName(req.Name); err != nil {
		return nil, err
	}
	versions, err := s.cluster.Models(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	meta, err := s.registered.update(ctx, req.Name, func(m *registeredModel) (*registeredModel, error) {
		if m != nil || len(versions) > 0 {
			return nil, failf(codeAlreadyExists, "registered model %q already exists", req.Name)
		}
		now := time.Now().UnixMilli()
		return &registeredModel{Created: now, Updated: now, Description: req.Description, Tags: addPairs(nil, req.Tags)}, nil
	})
	if err != nil {
		return nil, err
	}
	return registeredResponse{registeredToWire(req.Name, meta, nil)}, nil
}

func (s *Service) renameRegistered(context.Context, *registeredRequest) (any, error) {
	return nil, failf(codeInvalidValue, "registered models cannot be renamed, because workflows and deployments refer "+
		"to them by name; register the version under the new name")
}

// changeRegistered applies f to the metadata of a model.
func (s *Service) changeRegistered(ctx context.Context, name string, f func(m *registeredModel) error) (any, error) {
	_, versions, err := s.findRegistered(ctx, name)
	if err != nil {
		return nil, err
	}
	meta, err := s.registered.update(ctx, name, func(m *registeredModel) (*registeredModel, error) {
		if m == nil {
			m = new(registeredModel)
		}
		return m, f(m)
	})
	if err != nil {
		return nil, err
	}
	return registeredResponse{registeredToWire(name, meta, versions)}, nil
}

func (s *Service) updateRegistered(ctx context.Context, req *registeredRequest) (any, error) {
	return s.changeRegistered(ctx, req.Name, func(m *registeredModel) error {
		m.Description, m.Updated = req.Description, time.Now().UnixMilli()
		return nil
	})
}

func (s *Service) tagRegistered(ctx context.Context, req *registeredRequest) (any, error) {
	if err := checkKey(req.Key); err != nil {
		return nil, err
	}
	return s.changeRegistered(ctx, req.Name, func(m *registeredModel) error { m.Tags = addPairs(m.Tags, []pair{{req.Key, req.Value}}); return nil })
}

func (s *Service) untagRegistered(ctx context.Context, req *registeredRequest) (any, error) {
	return s.changeRegistered(ctx, req.Name, func(m *registeredModel) error { delete(m.Tags, req.Key); return nil })
}

func (s *Service) deleteRegistered(ctx context.Context, req *registeredRequest) (any, error) {
	_, versions, err := s.findRegistered(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	if err := s.cluster.RemoveModels(ctx, versions); err != nil {
		return nil, err
	}
	return emptyResponse{}, s.registered.remove(ctx, req.Name)
}

func (s *Service) getRegistered(ctx context.Context, req *registeredRequest) (any, error) {
	meta, versions, err := s.findRegistered(ctx, req.Name)
	return registeredResponse{registeredToWire(req.Name, meta, versions)}, err
}

// allRegistered returns the metadata and the versions of all models, by name.
func (s *Service) allRegistered(ctx context.Context) (map[string]*registeredModel, map[string][]*weirv1.ModelVersion, error) {
	metas, err := s.registered.all(ctx)
	if err != nil {
		return nil, nil, err
	}
	all, err := s.cluster.Models(ctx, "")
	versions := make(map[string][]*weirv1.ModelVersion)
	for name := range metas {
		versions[name] = nil
	}
	for _, v := range all {
		versions[v.Model] = append(versions[v.Model], v)
	}
	return metas, versions, err
}

var registeredSearch = searchSpec{
	attributes: []string{"creation_timestamp", "last_updated_timestamp", "name", "timestamp"},
	order:      "name", tieBreakers: "name", defaultLimit: 100,
}

// searchTags returns tags for filtering, with is_prompt defaulting to false. MLflow stores prompts as registered
// models, and clients filter them out by that tag.
func searchTags(tags []pair) map[string]string {
	return addPairs(map[string]string{"mlflow.prompt.is_prompt": "false"}, tags)
}

func (s *Service) searchRegistered(ctx context.Context, req *searchRequest) (any, error) {
	metas, versions, err := s.allRegistered(ctx)
	if err != nil {
		return nil, err
	}
	var found []searchItem[wireRegistered]
	for name, list := range versions {
		w := registeredToWire(name, metas[name], list)
		found = append(found, searchItem[wireRegistered]{wire: w, tags: searchTags(w.Tags), attributes: map[string]any{
			"name": name, "creation_timestamp": w.Created, "last_updated_timestamp": w.Updated, "timestamp": w.Updated,
		}})
	}
	page, next, err := paginate(found, *req, registeredSearch)
	return struct {
		Models []wireRegistered `json:"registered_models"`
		Next   string           `json:"next_page_token,omitempty"`
	}{page, next}, err
}

func (s *Service) latestVersions(ctx context.Context, req *registeredRequest) (any, error) {
	meta, versions, err := s.findRegistered(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	for _, stage := range req.Stages {
		if _, err := parseStage(stage); err != nil {
			return nil, err
		}
	}
	return map[string][]wireVersion{"model_versions": latestByStage(versions, meta, req.Stages)}, nil
}

func (s *Service) setAlias(ctx context.Context, req *registeredRequest) (any, error) {
	if problem := workflow.CheckAlias(strings.ToLower(req.Alias)); problem != "" {
		return nil, failf(codeInvalidValue, "%q: %s", req.Alias, problem)
	}
	v, _, err := s.findVersion(ctx, req)
	if err != nil {
		return nil, err
	}
	return emptyResponse{}, s.cluster.SetAlias(ctx, req.Name, req.Alias, v.Version)
}

func (s *Service) deleteAlias(ctx context.Context, req *registeredRequest) (any, error) {
	if _, _, err := s.findRegistered(ctx, req.Name); err != nil {
		return nil, err
	}
	return emptyResponse{}, s.cluster.SetAlias(ctx, req.Name, req.Alias, 0)
}

func (s *Service) versionByAlias(ctx context.Context, req *registeredRequest) (any, error) {
	meta, versions, err := s.findRegistered(ctx, req.Name)
	if err != nil {
		return nil, err
	}
	if strings.EqualFold(req.Alias, workflow.Latest) {
		if len(versions) == 0 {
			return nil, failf(codeNotFound, "the registered model %q has no versions", req.Name)
		}
		return versionResponse{versionToWire(chain.Versions(versions).Get(chain.Versions(versions).Latest()), meta)}, nil
	}
	for _, v := range versions {
		if slices.Contains(v.Aliases, strings.ToLower(req.Alias)) { // SetAlias stores them in lowercase.
			return versionResponse{versionToWire(v, meta)}, nil
		}
	}
	return nil, failf(codeInvalidValue, "the registered model %q has no alias %q", req.Name, req.Alias)
}
