// Package command stores the checkpoints of commands, each a file or a directory, so that they can resume.
//
//	checkpoints/<run>/<step>/saved/<version, 12 digits>-<attempt>-<start>/objects/…
//	checkpoints/<run>/<step>/saved/<version, 12 digits>-<attempt>-<start>/saved.json
//
// The manifest, saved.json, is written last and commits the checkpoint. Each version has a separate directory, so one
// can be deleted while the next is written.
//
// A shared checkpoint is the union of the directories of a whole gang. It has a Tree in place of objects, and versions
// share the files that they have in common:
//
//	checkpoints/<run>/<step>/saved/<version, 12 digits>-<attempt>-<start>/tree
//	checkpoints/<run>/<step>/files/<attempt>-<start>-<writer>-<seq>/objects/…
//
// A tree refers only to files of the tree before it and to new uploads, so Sweep needs no clock to separate garbage from
// uploads in progress. The package keeps no state. Start with Put and PutTree.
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
	savedDir = "saved/"
	// manifestFile is the file that describes a version.
	manifestFile = "saved.json"
	// partialMarker is an empty object that marks a version as lacking some of the command's files.
	partialMarker = "partial"
	// maxManifestBytes bounds manifestFile, which holds only a name and a digest.
	maxManifestBytes = 64 << 10
)

// Location identifies a checkpoint and the process that writes it, so that uncoordinated processes never write the same
// keys.
type Location struct {
	// Step is "<run>/<step>".
	Step         string
	Version      uint64
	Try, Started uint32
}

func (l Location) prefix() string {
	return fmt.Sprintf("checkpoints/%s/%s%012d-%d-%d/", l.Step, savedDir, l.Version, l.Try, l.Started)
}

// Put stores a local file or directory as a checkpoint and returns the record to report to the coordinators.
// The file is read with the permissions of as.
func Put(ctx context.Context, store blob.Store, p Location, file string, as cas.RunAs) (*weirv1.Checkpoint, error) {
	scoped := blob.WithPrefix(store, p.prefix())
	stored, err := cas.New(scoped).ReadingAs(as).PutFile(ctx, file)
	if err != nil {
		return nil, err
	}
	content, err := json.Marshal(stored)
	if err != nil {
		return nil, err
	}
	if err := scoped.Put(ctx, manifestFile, content); err != nil {
		return nil, err
	}
	objects, err := scoped.List(ctx, "")
	if err != nil {
		return nil, err
	}
	c := &weirv1.Checkpoint{
		Training: p.Step, Version: p.Version, Manifest: p.prefix() + manifestFile,
		File: stored.Name, ModelDigest: stored.Digest, RawBytes: uint64(stored.Bytes),
	}
	for _, o := range objects {
		c.StoredBytes += uint64(o.Bytes)
	}
	return c, nil
}

// MarkPartial records that the checkpoint to be stored at p lacks files that the command may need to resume.
func MarkPartial(ctx context.Context, store blob.Store, p Location) error {
	return store.Put(ctx, p.prefix()+partialMarker, nil)
}

// IsPartial reports whether a version was marked by MarkPartial.
func IsPartial(ctx context.Context, store blob.Store, c *weirv1.Checkpoint) (bool, error) {
	_, err := store.Get(ctx, strings.TrimSuffix(c.GetManifest(), manifestFile)+partialMarker, 1)
	if errors.Is(err, blob.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

func (l Location) lostRanksKey() string {
	return fmt.Sprintf("checkpoints/%s/lost-ranks-%d", l.Step, l.Try)
}

// MarkLostRanks records that a start of the attempt at p has lost checkpoints of ranks other than 0.
func MarkLostRanks(ctx context.Context, store blob.Store, p Location) error {
	return store.PutUnsynced(ctx, p.lostRanksKey(), nil)
}

// HasLostRanks reports whether an earlier start is known to have called MarkLostRanks.
func HasLostRanks(ctx context.Context, store blob.Store, p Location) bool {
	if p.Started <= 1 {
		return false
	}
	_, err := store.Get(ctx, p.lostRanksKey(), 1)
	return err == nil
}

// Fetch downloads the latest intact checkpoint among versions into dir and returns it with its path. The error
// describes the newer versions that could not be read, so it may be non-nil even if found is set.
func Fetch(ctx context.Context, store blob.Store, versions []*weirv1.Checkpoint, dir string) (found *weirv1.Checkpoint, file string, err error) {
	versions = slices.SortedFunc(slices.Values(versions), func(a, b *weirv1.Checkpoint) int { return cmp.Compare(b.GetVersion(), a.GetVersion()) })
	var corrupt []error
	for _, c := range versions {
		file, err := fetch(ctx, store, c, dir)
		if err == nil {
			return c, file, errors.Join(corrupt...)
		}
		corrupt = append(corrupt, fmt.Errorf("checkpoint %d: %w", c.GetVersion(), err))
	}
	return nil, "", errors.Join(corrupt...)
}

func fetch(ctx context.Context, store blob.Store, c *weirv1.Checkpoint, dir string) (string, error) {
	m, err := readManifest(ctx, store, c.GetManifest())
	if err != nil {
		return "", err
	}
	if m.Shared > 0 {
		return dir, fetchShared(ctx, store, c, dir)
	}
	f := m.File
	scoped := blob.WithPrefix(store, strings.TrimSuffix(c.GetManifest(), manifestFile))
	if f.Name != path.Base(f.Name) || f.Name == "." || f.Name == "/" || f.Name == ".." {
		return "", fmt.Errorf("%w: invalid entry name %q", cas.ErrDamaged, f.Name)
	}
	target := path.Join(dir, f.Name)
	if err := cas.New(scoped).Fetch(ctx, f, target); err != nil {
		return "", errors.Join(err, os.RemoveAll(target)) // The previous version usually has the same name.
	}
	return target, nil
}

// fetchShared restores a shared checkpoint into dir, and leaves none of its files behind after an error.
func fetchShared(ctx context.Context, store blob.Store, c *weirv1.Checkpoint, dir string) error {
	t, err := ReadTree(ctx, store, c.GetManifest())
	if err != nil {
		return err
	}
	err = t.Restore(ctx, store, c.GetTraining(), dir, func(f func() error) error { return f() }, func(string) bool { return true })
	for name := range t.Entries {
		if err != nil && path.Dir(name) == "." {
			err = errors.Join(err, os.RemoveAll(path.Join(dir, name)))
		}
	}
	return err
}

// Sweep deletes a step's checkpoints that are not in retained and returns their number. Versions after the latest kept
// one remain, because they may still be uploading.
func Sweep(ctx context.Context, store blob.Store, step string, retained []*weirv1.Checkpoint) (deleted int, err error) {
	if len(retained) == 0 {
		return 0, nil
	}
	newest := slices.MaxFunc(retained, func(a, b *weirv1.Checkpoint) int { return cmp.Compare(a.GetVersion(), b.GetVersion()) })
	prefix := "checkpoints/" + step + "/" + savedDir
	objects, err := store.List(ctx, prefix)
	if err != nil {
		return 0, err
	}
	removed := make(map[string]bool)
	var obsolete []string
	var remaining []string // manifests
	for _, o := range objects {
		version, _, _ := strings.Cut(strings.TrimPrefix(o.Key, prefix), "/")
		versionStr, _, _ := strings.Cut(version, "-")
		n, err := strconv.ParseUint(versionStr, 10, 64)
		isThisVersion := func(c *weirv1.Checkpoint) bool { return strings.HasPrefix(c.GetManifest(), prefix+version+"/") }
		if err != nil || n > newest.GetVersion() || slices.ContainsFunc(retained, isThisVersion) {
			if path.Base(o.Key) == manifestFile {
				remaining = append(remaining, o.Key)
			}
			continue
		}
		obsolete, removed[version] = append(obsolete, o.Key), true
	}
	if err := blob.DeleteKeys(ctx, store, obsolete); err != nil {
		return 0, err
	}
	if newest.GetShared() {
		err = sweepFiles(ctx, store, step, newest.GetManifest(), remaining)
	}
	return len(removed), err
}

// List returns a step's stored checkpoints, oldest first, omitting unreadable ones. The coordinators already know them
// unless they have lost recent state.
func List(ctx context.Context, store blob.Store, step string) (found []*weirv1.Checkpoint, err error) {
	objects, err := store.List(ctx, "checkpoints/"+step+"/"+savedDir)
	for _, o := range objects {
		dir, isManifest := strings.CutSuffix(o.Key, "/"+manifestFile)
		number, _, _ := strings.Cut(path.Base(dir), "-")
		version, parseErr := strconv.ParseUint(number, 10, 64)
		if !isManifest || parseErr != nil {
			continue
		}
		if m, err := readManifest(ctx, store, o.Key); err == nil {
			found = append(found, m.record(step, version, o.Key))
		}
	}
	slices.SortFunc(found, func(a, b *weirv1.Checkpoint) int { return cmp.Compare(a.Version, b.Version) })
	return found, err
}
