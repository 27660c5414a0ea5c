// Package command stores the checkpoints of commands, each a file or a directory, so that they can resume.
//
//	checkpoints/<run>/<step>/saved/<version, 12 digits>-<try>-<start>/objects/…
//	checkpoints/<run>/<step>/saved/<version, 12 digits>-<try>-<start>/saved.json
//
// The second one is written last: what was saved exists from then on. Each version has a folder of its own, so that one can be deleted
// while the next is written. The package keeps no state. Start with Put.
package command

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

const (
	folder = "saved/"
	// name is that of the file that describes a version.
	name = "saved.json"
	// partialMarker is an empty object in a version that lacks some of the command's files.
	partialMarker = "partial"
	// maxDescription bounds that file: it has a name and a digest.
	maxDescription = 64 << 10
)

// Place says for whom a version is, and who writes it: processes that do not know of each other never write to the same keys.
type Place struct {
	// Step is "<run>/<step>".
	Step         string
	Version      uint64
	Try, Started uint32
}

func (p Place) prefix() string {
	return fmt.Sprintf("checkpoints/%s/%s%012d-%d-%d/", p.Step, folder, p.Version, p.Try, p.Started)
}

// Put stores a file or folder of this machine as a version, and returns what the coordinators have to know of it.
func Put(ctx context.Context, store blob.Store, p Place, file string) (*weirv1.Checkpoint, error) {
	return PutAs(ctx, store, p, file, nil)
}

// PutAs is Put for a file that is read with other rights.
func PutAs(ctx context.Context, store blob.Store, p Place, file string, as cas.As) (*weirv1.Checkpoint, error) {
	below := blob.Below(store, p.prefix())
	stored, err := cas.In(below).ReadingAs(as).PutFile(ctx, file)
	if err != nil {
		return nil, err
	}
	content, err := json.Marshal(stored)
	if err != nil {
		return nil, err
	}
	if err := below.Put(ctx, name, content); err != nil {
		return nil, err
	}
	objects, err := below.List(ctx, "")
	if err != nil {
		return nil, err
	}
	c := &weirv1.Checkpoint{
		Training: p.Step, Version: p.Version, Manifest: p.prefix() + name, File: stored.Name, ModelDigest: stored.Digest, RawBytes: uint64(stored.Bytes),
	}
	for _, o := range objects {
		c.StoredBytes += uint64(o.Bytes)
	}
	return c, nil
}

// MarkPartial records that the version which will be stored at a place lacks files that the command may need to resume.
func MarkPartial(ctx context.Context, store blob.Store, p Place) error {
	return store.Put(ctx, p.prefix()+partialMarker, nil)
}

// IsPartial reports whether a version was marked by MarkPartial.
func IsPartial(ctx context.Context, store blob.Store, c *weirv1.Checkpoint) (bool, error) {
	_, err := store.Get(ctx, strings.TrimSuffix(c.GetManifest(), name)+partialMarker, 1)
	if errors.Is(err, blob.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// Fetch lays the newest of some versions that is whole into a folder, and returns it with its path. The error says why others could not be
// read; with it there may be one all the same.
func Fetch(ctx context.Context, store blob.Store, versions []*weirv1.Checkpoint, folder string) (found *weirv1.Checkpoint, file string, err error) {
	versions = slices.SortedFunc(slices.Values(versions), func(a, b *weirv1.Checkpoint) int { return cmp.Compare(b.GetVersion(), a.GetVersion()) })
	var damaged []error
	for _, c := range versions {
		file, err := fetch(ctx, store, c, folder)
		if err == nil {
			return c, file, errors.Join(damaged...)
		}
		damaged = append(damaged, fmt.Errorf("checkpoint %d: %w", c.GetVersion(), err))
	}
	return nil, "", errors.Join(damaged...)
}

func fetch(ctx context.Context, store blob.Store, c *weirv1.Checkpoint, folder string) (string, error) {
	below := blob.Below(store, strings.TrimSuffix(c.GetManifest(), name))
	content, err := below.Get(ctx, name, maxDescription)
	if err != nil {
		return "", err
	}
	var f cas.File
	if err := json.Unmarshal(content, &f); err != nil {
		return "", fmt.Errorf("%w: %w", cas.ErrDamaged, err)
	}
	if f.Name != path.Base(f.Name) || f.Name == "." || f.Name == "/" || f.Name == ".." {
		return "", fmt.Errorf("%w: invalid entry name %q", cas.ErrDamaged, f.Name)
	}
	place := path.Join(folder, f.Name)
	if err := cas.In(below).Fetch(ctx, f, place); err != nil {
		return "", errors.Join(err, os.RemoveAll(place)) // The version before has the same name, as a rule.
	}
	return place, nil
}

// Sweep deletes the versions of a step that are older than those which are kept, and returns how many there were. What is newer may just be
// written.
func Sweep(ctx context.Context, store blob.Store, step string, kept []*weirv1.Checkpoint) (deleted int, err error) {
	if len(kept) == 0 {
		return 0, nil
	}
	newest := slices.MaxFunc(kept, func(a, b *weirv1.Checkpoint) int { return cmp.Compare(a.GetVersion(), b.GetVersion()) }).GetVersion()
	top := "checkpoints/" + step + "/" + folder
	objects, err := store.List(ctx, top)
	if err != nil {
		return 0, err
	}
	gone := make(map[string]bool)
	for _, o := range objects {
		version, _, _ := strings.Cut(strings.TrimPrefix(o.Key, top), "/")
		number, _, _ := strings.Cut(version, "-")
		n, err := strconv.ParseUint(number, 10, 64)
		if err != nil || n > newest || slices.ContainsFunc(kept, func(c *weirv1.Checkpoint) bool { return strings.HasPrefix(c.GetManifest(), top+version+"/") }) {
			continue
		}
		if err := store.Delete(ctx, o.Key); err != nil {
			return len(gone), err
		}
		gone[version] = true
	}
	return len(gone), nil
}

// List returns the versions that a step has in the store, the oldest first. The coordinators know them unless they have lost what they decided
// last. One that cannot be read is left out.
func List(ctx context.Context, store blob.Store, step string) (found []*weirv1.Checkpoint, err error) {
	objects, err := store.List(ctx, "checkpoints/"+step+"/"+folder)
	for _, o := range objects {
		within, is := strings.CutSuffix(o.Key, "/"+name)
		number, _, _ := strings.Cut(path.Base(within), "-")
		version, parseErr := strconv.ParseUint(number, 10, 64)
		content, readErr := []byte(nil), error(nil)
		if is && parseErr == nil {
			content, readErr = store.Get(ctx, o.Key, maxDescription)
		}
		var f cas.File
		if !is || parseErr != nil || readErr != nil || json.Unmarshal(content, &f) != nil {
			continue
		}
		found = append(found, &weirv1.Checkpoint{
			Training: step, Version: version, Manifest: o.Key, File: f.Name, ModelDigest: f.Digest, RawBytes: uint64(f.Bytes), StoredBytes: uint64(f.Bytes),
		})
	}
	slices.SortFunc(found, func(a, b *weirv1.Checkpoint) int { return cmp.Compare(a.Version, b.Version) })
	return found, err
}
