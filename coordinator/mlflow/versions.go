package mlflow

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/runs/summary"
)

// versionMetadata holds the MLflow metadata of a version that the cluster's registry does not store.
type versionMetadata struct {
	Source string `json:"source,omitempty"`
	// Location is where the files are, if Source names a logged model or another version.
	Location    string            `json:"location,omitempty"`
	Run         string            `json:"run,omitempty"`
	Link        string            `json:"link,omitempty"`
	Model       string            `json:"model,omitempty"`
	User        string            `json:"user,omitempty"`
	Updated     int64             `json:"updated,omitempty"`
	Description string            `json:"description,omitempty"`
	Stage       string            `json:"stage,omitempty"`
	Tags        map[string]string `json:"tags,omitempty"`
}

type wireVersion struct {
	Name        string   `json:"name"`
	Version     string   `json:"version"`
	Created     int64    `json:"creation_timestamp"`
	Updated     int64    `json:"last_updated_timestamp"`
	User        string   `json:"user_id,omitempty"`
	Stage       string   `json:"current_stage"`
	Description string   `json:"description,omitempty"`
	Source      string   `json:"source"`
	Run         string   `json:"run_id,omitempty"`
	Link        string   `json:"run_link,omitempty"`
	Status      string   `json:"status"`
	Tags        []pair   `json:"tags,omitempty"`
	Aliases     []string `json:"aliases,omitempty"`
	Model       string   `json:"model_id,omitempty"`
}

func versionToWire(v *weirv1.ModelVersion, meta *registeredModel) wireVersion {
	w := wireVersion{
		Name: v.Model, Version: strconv.FormatUint(v.Version, 10), Created: toMillis(v.CreatedAt), Updated: toMillis(v.CreatedAt), Stage: "None",
		Source: fmt.Sprintf("%sweir/models/%s/artifacts", filesRoot, versionPrefix+v.Model+"."+strconv.FormatUint(v.Version, 10)),
		Status: "READY", Aliases: v.Aliases,
	}
	if v.RunId != "" {
		w.Run = summary.MLflowID(v.RunId)
	}
	if meta == nil || meta.Versions[v.Version] == nil {
		return w
	}
	known := meta.Versions[v.Version]
	w.Updated = cmp.Or(known.Updated, w.Updated)
	w.Source = cmp.Or(known.Source, w.Source)
	w.Stage = cmp.Or(known.Stage, w.Stage)
	w.Run, w.Model, w.User, w.Description, w.Tags = cmp.Or(known.Run, w.Run), known.Model, known.User, known.Description, sortedPairs(known.Tags)
	w.Link = known.Link
	return w
}

// versionPrefix is the prefix of the owner, such as "version-digits.3", in the artifact URI of a version that Weir
// trained. No files are served there, because MLflow's client could not run them.
const versionPrefix = "version-"

type versionResponse struct {
	Version wireVersion `json:"model_version"`
}

// resolveSource returns the artifact URI that a source refers to, and for a logged model the run that logged it.
func (s *Service) resolveSource(ctx context.Context, source string) (location, run string, err error) {
	rest, ok := strings.CutPrefix(source, "models:/")
	if !ok {
		return source, "", nil
	}
	name, subpath, _ := strings.Cut(rest, "/")
	number, parseErr := strconv.ParseInt(subpath, 10, 64)
	if strings.HasPrefix(name, modelPrefix) && parseErr != nil {
		m, err := s.model(ctx, name)
		if err != nil {
			return "", "", err
		}
		return strings.TrimSuffix(filesOfModel(m.Experiment, name)+"/"+subpath, "/"), m.Run, nil
	}
	if parseErr != nil {
		return "", "", failf(codeNotFound, "version %s of registered model %q not found", subpath, name)
	}
	location, err = s.filesOfVersion(ctx, &registeredRequest{Name: name, Version: jsonInt(number)})
	return location, "", err
}

// filesOfVersion returns the artifact URI of a version.
func (s *Service) filesOfVersion(ctx context.Context, req *registeredRequest) (string, error) {
	v, meta, err := s.findVersion(ctx, req)
	if err != nil {
		return "", err
	}
	if meta != nil && meta.Versions[v.Version] != nil && meta.Versions[v.Version].Location != "" {
		return meta.Versions[v.Version].Location, nil
	}
	return versionToWire(v, meta).Source, nil
}

// ownerAt returns the owner and path of the artifacts at a location. For an external location it falls back to the
// logged model, if there is one.
func ownerAt(location, model string) (owner, path string, err error) {
	switch {
	case strings.HasPrefix(location, filesRoot):
		return ownerOf(strings.TrimPrefix(location, filesRoot))
	case strings.HasPrefix(location, "runs:/"):
		owner, path, _ = strings.Cut(strings.TrimPrefix(location, "runs:/"), "/")
		return ParseID(owner), path, nil
	case model != "":
		return model, "", nil
	}
	return "", "", failf(codeInvalidValue, "source %q: not the location of artifacts logged to this server", location)
}

// maxSourceLinks bounds a chain of versions that were copied from each other before their locations were recorded.
const maxSourceLinks = 100

func (s *Service) createVersion(ctx context.Context, req *registeredRequest) (any, error) {
	if err := s.cluster.CheckName(req.Name); err != nil {
		return nil, err
	}
	if _, _, err := s.findRegistered(ctx, req.Name); err != nil {
		return nil, err
	}
	state := &versionMetadata{Source: req.Source, Run: req.Run, Link: req.Link, Model: req.Model, Description: req.Description, Tags: addPairs(nil, req.Tags)}
	location := req.Source
	for i := 0; i < maxSourceLinks && strings.HasPrefix(location, "models:/"); i++ {
		found, run, err := s.resolveSource(ctx, location)
		if err != nil {
			return nil, err
		}
		location = found
		state.Location = found
		state.Run = cmp.Or(state.Run, run)
	}
	if state.Run == "" && req.Model != "" {
		m, err := s.model(ctx, req.Model)
		if err != nil {
			return nil, err
		}
		state.Run = m.Run
	}
	owner, path, err := ownerAt(location, req.Model)
	if err != nil {
		return nil, err
	}
	files, err := Files(ctx, s.store, owner, path)
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, failf(codeInvalidValue, "no artifacts found under %q; log the model before registering it", req.Source)
	}
	if err := s.checkOwner(ctx, owner); err != nil {
		return nil, err
	}
	// Every request adds a version, even with identical files. The request key makes only retries idempotent.
	number, err := s.cluster.AddModel(ctx, req.Name, files, req.Source+"#"+cmp.Or(callerOf(ctx).request, rand.Text()))
	if err != nil {
		return nil, err
	}
	_, err = s.changeRegistered(ctx, req.Name, func(m *registeredModel) error {
		m.Updated = time.Now().UnixMilli()
		if v := m.version(number); v.Source == "" {
			state.Updated = m.Updated
			*v = *state
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return s.getVersion(ctx, &registeredRequest{Name: req.Name, Version: jsonInt(number)})
}

// version returns the metadata of a version, creating it if needed.
func (m *registeredModel) version(number uint64) *versionMetadata {
	if m.Versions == nil {
		m.Versions = make(map[uint64]*versionMetadata)
	}
	if m.Versions[number] == nil {
		m.Versions[number] = new(versionMetadata)
	}
	return m.Versions[number]
}

// findVersion returns an existing version and the metadata of its model.
func (s *Service) findVersion(ctx context.Context, req *registeredRequest) (*weirv1.ModelVersion, *registeredModel, error) {
	meta, versions, err := s.findRegistered(ctx, req.Name)
	if err != nil {
		return nil, nil, err
	}
	i := slices.IndexFunc(versions, func(v *weirv1.ModelVersion) bool { return v.Version == uint64(req.Version) })
	if i < 0 {
		return nil, nil, failf(codeNotFound, "version %d of registered model %q not found", req.Version, req.Name)
	}
	return versions[i], meta, nil
}

func (s *Service) getVersion(ctx context.Context, req *registeredRequest) (any, error) {
	v, meta, err := s.findVersion(ctx, req)
	if err != nil {
		return nil, err
	}
	return versionResponse{versionToWire(v, meta)}, nil
}

func (s *Service) versionFiles(ctx context.Context, req *registeredRequest) (any, error) {
	location, err := s.filesOfVersion(ctx, req)
	return map[string]string{"artifact_uri": location}, err
}

// changeVersion applies f atomically to the metadata of an existing version and its model.
func (s *Service) changeVersion(ctx context.Context, req *registeredRequest, f func(m *registeredModel, v *versionMetadata)) (any, error) {
	if _, _, err := s.findVersion(ctx, req); err != nil {
		return nil, err
	}
	if _, err := s.changeRegistered(ctx, req.Name, func(m *registeredModel) error {
		f(m, m.version(uint64(req.Version)))
		return nil
	}); err != nil {
		return nil, err
	}
	return s.getVersion(ctx, req)
}

func (s *Service) updateVersion(ctx context.Context, req *registeredRequest) (any, error) {
	return s.changeVersion(ctx, req, func(_ *registeredModel, v *versionMetadata) {
		v.Description, v.Updated = req.Description, time.Now().UnixMilli()
	})
}

func (s *Service) tagVersion(ctx context.Context, req *registeredRequest) (any, error) {
	if err := checkKey(req.Key); err != nil {
		return nil, err
	}
	_, err := s.changeVersion(ctx, req, func(_ *registeredModel, v *versionMetadata) { v.Tags = addPairs(v.Tags, []pair{{req.Key, req.Value}}) })
	return emptyResponse{}, err
}

func (s *Service) untagVersion(ctx context.Context, req *registeredRequest) (any, error) {
	_, err := s.changeVersion(ctx, req, func(_ *registeredModel, v *versionMetadata) { delete(v.Tags, req.Key) })
	return emptyResponse{}, err
}

// stages are MLflow's model stages, which predate aliases.
var stages = []string{"None", "Staging", "Production", "Archived"}

// parseStage returns the canonical spelling of a stage.
func parseStage(name string) (string, error) {
	i := slices.IndexFunc(stages, func(stage string) bool { return strings.EqualFold(stage, name) })
	if i < 0 {
		return "", failf(codeInvalidValue, "invalid stage %q; use one of %s", name, strings.Join(stages, ", "))
	}
	return stages[i], nil
}

func (s *Service) stageVersion(ctx context.Context, req *registeredRequest) (any, error) {
	stage, err := parseStage(req.Stage)
	if err != nil {
		return nil, err
	}
	if req.Archive && stage != "Staging" && stage != "Production" {
		return nil, failf(codeInvalidValue, "archive_existing_versions: not valid for the stage %s; use it with Staging or Production", stage)
	}
	return s.changeVersion(ctx, req, func(m *registeredModel, v *versionMetadata) {
		m.Updated = time.Now().UnixMilli()
		for _, other := range m.Versions {
			if bool(req.Archive) && other.Stage == stage {
				other.Stage, other.Updated = "Archived", m.Updated
			}
		}
		v.Stage, v.Updated = stage, m.Updated
	})
}

func (s *Service) deleteVersion(ctx context.Context, req *registeredRequest) (any, error) {
	v, _, err := s.findVersion(ctx, req)
	if err != nil {
		return nil, err
	}
	if err := s.cluster.RemoveModels(ctx, []*weirv1.ModelVersion{v}); err != nil {
		return nil, err
	}
	_, err = s.registered.update(ctx, req.Name, func(m *registeredModel) (*registeredModel, error) {
		if m != nil {
			m.Updated = time.Now().UnixMilli()
			delete(m.Versions, v.Version)
		}
		return m, nil
	})
	return emptyResponse{}, err
}

var versionSearch = searchSpec{
	attributes: []string{"creation_timestamp", "last_updated_timestamp", "name", "run_id", "source", "source_path", "version", "version_number"},
	order:      "last_updated_timestamp DESC", tieBreakers: "name, version_number DESC", defaultLimit: 10_000,
}

func (s *Service) searchVersions(ctx context.Context, req *searchRequest) (any, error) {
	metas, versions, err := s.allRegistered(ctx)
	if err != nil {
		return nil, err
	}
	var found []searchItem[wireVersion]
	for name, list := range versions {
		for _, v := range list {
			w := versionToWire(v, metas[name])
			found = append(found, searchItem[wireVersion]{wire: w, tags: searchTags(w.Tags), attributes: map[string]any{
				"name": name, "version_number": int64(v.Version), "version": int64(v.Version),
				"run_id": nilIfEmpty(w.Run), "source_path": w.Source, "source": w.Source,
				"creation_timestamp": w.Created, "last_updated_timestamp": w.Updated,
			}})
		}
	}
	page, next, err := paginate(found, *req, versionSearch)
	return struct {
		Versions []wireVersion `json:"model_versions"`
		Next     string        `json:"next_page_token,omitempty"`
	}{page, next}, err
}

// registrations returns the registered versions that were created from a logged model.
func (s *Service) registrations(ctx context.Context, id string) (list []wireRegistration, err error) {
	metas, err := s.registered.all(ctx)
	for name, meta := range metas {
		for number, v := range meta.Versions {
			if v.Model == id {
				list = append(list, wireRegistration{name, strconv.FormatUint(number, 10)})
			}
		}
	}
	slices.SortFunc(list, func(a, b wireRegistration) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Version, b.Version))
	})
	return list, err
}
