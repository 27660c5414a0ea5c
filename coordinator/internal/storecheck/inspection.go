package storecheck

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/checkpoint/tablestore"
	"github.com/weir-ml/weir/coordinator/internal/gc"
	"github.com/weir-ml/weir/coordinator/internal/modelfiles"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/private"
	"github.com/weir-ml/weir/state/access"
)

// maxComplete bounds Check.complete.
const maxComplete = 10_000

// inspection follows the references of one owner. Its methods return an error only if the store fails.
type inspection struct {
	*Check
	ctx   context.Context
	found map[string]string // the state of each lost object, by key
	// losses counts the references to lost objects, including repeated ones.
	losses int
	// visited has the keys of the objects that lack something, or are being followed.
	visited map[string]bool
}

func (i *inspection) add(key, state string) {
	i.losses++
	if len(i.found) <= maxProblems {
		i.found[key] = state
	}
}

// note records the error of a read, or returns it if it is the store's.
func (i *inspection) note(key string, err error) error {
	state := stateOf(i.ctx, err)
	if state == "" {
		return err
	}
	i.add(key, state)
	return nil
}

// owns claims the defects below some prefixes.
func (i *inspection) owns(prefixes ...string) {
	for _, prefix := range prefixes {
		first, _ := slices.BinarySearch(i.defectKeys, prefix)
		for _, key := range i.defectKeys[first:] {
			if !strings.HasPrefix(key, prefix) {
				break
			}
			i.add(key, i.defects[key])
		}
	}
}

// requires looks up objects without reading them again.
func (i *inspection) requires(prefix string, names ...string) error {
	for _, name := range names {
		key := prefix + name
		if state := i.defects[key]; state != "" {
			i.add(key, state)
		} else if _, err := i.Store.Get(i.ctx, key, 0); !errors.Is(err, blob.ErrTooLarge) && i.note(key, err) != nil {
			return err
		}
	}
	return nil
}

// objects follows content-addressed objects. It skips an empty digest.
func (i *inspection) objects(digests ...string) error {
	for _, digest := range digests {
		key, before := cas.Prefix+digest, i.losses
		if _, isComplete := i.complete.Get(key); isComplete || cas.CheckDigest(digest) != nil {
			continue
		}
		if i.visited[key] {
			i.losses++
			continue
		}
		i.visited[key] = true
		if err := i.object(digest); err != nil {
			return err
		}
		if i.losses == before {
			i.complete.Put(key, true, maxComplete)
			delete(i.visited, key)
		}
	}
	return nil
}

func (i *inspection) object(digest string) error {
	key, before := cas.Prefix+digest, i.losses
	i.owns(key)
	chunks, others, err := cas.New(i.Store).Needs(i.ctx, digest)
	if err != nil {
		return i.note(key, err)
	}
	if err := i.requires(cas.Prefix, chunks...); err != nil {
		return err
	}
	if i.losses > before {
		cas.New(i.Store).Suspect(i.ctx, digest)
	}
	return i.objects(others...)
}

func (i *inspection) value(encoded string) error {
	digests, _ := cas.References(encoded) // A value that is not JSON references nothing.
	return i.objects(digests...)
}

func (i *inspection) model(version *weirv1.ModelVersion) error {
	i.owns(append(private.Keys(version.Prefix), version.Prefix+"/")...)
	files, err := modelfiles.Of(i.ctx, i.Store, version)
	if err != nil {
		return i.note(path.Join(version.Prefix, model.DescriptionFile), err)
	}
	return errors.Join(i.requires("", files.Keys...), i.objects(slices.Collect(maps.Values(files.Shared))...))
}

func (i *inspection) run(record *weirv1.RunRecord, hasExpired bool) error {
	run := record.Run
	i.owns(gc.DirectoriesOf(run.GetId(), run.GetNumber())...)
	i.owns(tablestore.TeamPrefix(access.TeamName(run.GetTeam())) + run.GetId() + "/")
	if hasExpired {
		return nil
	}
	for _, saved := range record.Checkpoints {
		before := i.losses
		if err := i.checkpoint(saved); err != nil {
			return err
		}
		if i.losses > before {
			reader.Suspect(i.ctx, i.Store, saved.Manifest)
		}
	}
	if err := i.objects(filesOf(run)...); err != nil || run.GetLogged() == nil {
		return err
	}
	return blob.Walk(i.ctx, i.Store, "artifacts/"+run.Id+"/", func(o blob.Object) error {
		return i.objects(cas.Mentions([]byte(path.Base(o.Key)))...)
	})
}

// filesOf returns the digests of a run's code, stored inputs and outputs.
func filesOf(run *weirv1.Run) []string {
	digests := []string{run.GetFileList().GetDigest()}
	for _, file := range run.GetFiles() {
		if file.Stored {
			digests = append(digests, file.Sha256)
		}
	}
	for _, code := range run.GetCode() {
		digests = append(digests, code.GetContent().GetDigest())
	}
	for _, step := range run.GetSteps() {
		for _, value := range append(slices.Collect(maps.Values(step.Outputs)), step.Config) {
			referenced, _ := cas.References(value) // see inspection.value
			digests = append(digests, referenced...)
		}
	}
	return digests
}

func (i *inspection) checkpoint(saved *weirv1.Checkpoint) error {
	var keys []string
	var err error
	if saved.File != "" {
		keys, err = command.Keys(i.ctx, i.Store, saved)
	} else {
		keys, err = checkpoint.ChunkKeys(i.ctx, i.Store, saved.Manifest)
	}
	if lost, ok := errors.AsType[*blob.LostError](err); ok {
		return i.note(lost.Key, err)
	}
	if chunk, ok := errors.AsType[*checkpoint.ChunkError](err); ok {
		i.add(chunk.Key, damaged)
		return i.requires("", chunk.Key) // It may be missing instead.
	}
	return errors.Join(i.note(saved.Manifest, err), i.requires("", keys...))
}
