package gc

import (
	"context"
	"encoding/json"
	"errors"
	"path"
	"regexp"
	"strings"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/memo"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
)

const (
	// maxSources bounds the cache of Sources, which is emptied when it is full.
	maxSources = 100_000
	// parallelSources limits concurrent reads of model descriptions.
	parallelSources = 8
)

// Sources finds the checkpoints from which model versions were exported, which warm starts read. The exporting run
// may have reused another run's training step. A version from before log format 12 has its checkpoint only in its
// description. The zero value is ready for concurrent use.
type Sources struct {
	manifests memo.Map[sourceKey, string]
}

// sourceKey includes the version because a prefix can be collected and written again.
type sourceKey struct {
	prefix  string
	version uint64
}

// ByRun groups versions by the id of the run that holds their checkpoint. It omits the versions that have no such run.
func (s *Sources) ByRun(ctx context.Context, store blob.Store, versions []*weirv1.ModelVersion) (map[string][]*weirv1.ModelVersion, error) {
	ids := make([]string, len(versions))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelSources)
	for i, version := range versions {
		if version.Runtime == "" { // Otherwise it was imported.
			group.Go(func() error {
				manifest, err := s.manifestOf(ctx, store, version)
				ids[i] = runOfManifest(manifest)
				return err
			})
		}
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	byRun := make(map[string][]*weirv1.ModelVersion)
	for i, id := range ids {
		if id != "" {
			byRun[id] = append(byRun[id], versions[i])
		}
	}
	return byRun, nil
}

var checkpointDirPattern = regexp.MustCompile(`checkpoints/([A-Za-z0-9]+)/`)

// CheckpointOwners returns the ids of the runs whose checkpoints a stored value references. It skips large values,
// because the large fields of a model are stored as separate objects.
func CheckpointOwners(ctx context.Context, store blob.Store, digest string) (ids []string, err error) {
	content, err := cas.New(store).Get(ctx, digest, smallBytes)
	if errors.Is(err, blob.ErrNotFound) || errors.Is(err, blob.ErrTooLarge) || errors.Is(err, cas.ErrDamaged) {
		return nil, nil
	}
	for _, match := range checkpointDirPattern.FindAllSubmatch(content, -1) {
		ids = append(ids, string(match[1]))
	}
	return ids, err
}

func runOfManifest(manifest string) string {
	id, _, _ := strings.Cut(strings.TrimPrefix(manifest, "checkpoints/"), "/")
	return id
}

// manifestOf returns the key of the checkpoint of a version, or "".
func (s *Sources) manifestOf(ctx context.Context, store blob.Store, version *weirv1.ModelVersion) (string, error) {
	if version.Checkpoint != "" {
		return version.Checkpoint, nil
	}
	key := sourceKey{version.Prefix, version.Version}
	if manifest, known := s.manifests.Get(key); known {
		return manifest, nil
	}
	content, err := blob.Salvage(store.Get(ctx, path.Join(key.prefix, model.DescriptionFile), model.MaxDescriptionBytes))
	if errors.Is(err, blob.ErrNotFound) || errors.Is(err, blob.ErrTooLarge) {
		return "", nil // No warm start can read it either.
	} else if err != nil {
		return "", err
	}
	var description struct {
		Checkpoint string `json:"checkpoint"`
	}
	_ = json.Unmarshal(content, &description) // A damaged description names no checkpoint.
	s.manifests.Put(key, description.Checkpoint, maxSources)
	return description.Checkpoint, nil
}
