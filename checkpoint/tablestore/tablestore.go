// Package tablestore keeps the chunks of large embedding tables apart from the other files of a run, so that a warm start
// can share the chunks of its parent, and they can outlive that run (H9). The blob keys are:
//
//	tables/<team>/<run>/<step>/<version that wrote it, 12 digits>/<sha256>  a chunk
//	tables/<team>/<run>/<step>/holds/<run>/<step>/<sha256>                  the chunks that a later job shares, one per line
//	checkpoints/<run>/<step>/tables                                         the job's anchor, which contains its directory
//
// A job's holds count while it has its anchor or a manifest, so whatever deletes its checkpoints also ends them. Sharing and
// deleting need no lock. A job writes its holds, and then checks that its parent's manifest still exists. A collector reads
// the holds only after that manifest is gone. At least one of the two therefore sees the other.
//
// Start with Dir.
package tablestore

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/blob"
)

const (
	// Root is the prefix of all directories.
	Root       = "tables/"
	holdsDir   = "holds/"
	anchorFile = "tables"
	// maxHoldBytes allows over ten million chunks for one partition.
	maxHoldBytes   = 1 << 30
	maxAnchorBytes = 1 << 10
)

// TeamPrefix returns the prefix of a team's directories.
func TeamPrefix(team string) string { return Root + team + "/" }

// Dir is the directory of one training job, without a final slash.
type Dir string

// DirOf returns the directory of the job "<run>/<step>".
func DirOf(team, training string) Dir { return Dir(TeamPrefix(team) + training) }

// DirOfKey returns the directory that contains a key, if any.
func DirOfKey(key string) (d Dir, ok bool) {
	parts := strings.SplitN(key, "/", 5)
	if len(parts) < 5 || parts[0]+"/" != Root {
		return "", false
	}
	return Dir(strings.Join(parts[:4], "/")), true
}

// Check returns an error unless d has the form of a directory.
func (d Dir) Check() error {
	if !strings.HasPrefix(string(d), Root) || strings.Count(string(d), "/") != 3 || blob.CheckKey(string(d)) != nil {
		return fmt.Errorf("invalid table directory %q", d)
	}
	return nil
}

// Team returns the team of the directory's job.
func (d Dir) Team() string { return strings.Split(string(d), "/")[1] }

// Training returns the directory's job, as "<run>/<step>".
func (d Dir) Training() string { return strings.SplitN(string(d), "/", 3)[2] }

// Prefix returns the prefix of the directory's keys.
func (d Dir) Prefix() string { return string(d) + "/" }

// AnchorKey returns the key of a job's anchor.
func AnchorKey(training string) string { return "checkpoints/" + training + "/" + anchorFile }

// ManifestPrefix returns a prefix that lists the manifests of a job without its chunks. Their versions are padded with zeros.
func ManifestPrefix(training string) string { return "checkpoints/" + training + "/0" }

// IsAnchor reports whether a key is that of an anchor.
func IsAnchor(key string) bool {
	return strings.HasPrefix(key, "checkpoints/") && strings.Count(key, "/") == 3 && path.Base(key) == anchorFile
}

// Anchor records that the job uses its directory. It must precede the job's first chunk or hold.
func (d Dir) Anchor(ctx context.Context, store blob.Store) error {
	return store.Put(ctx, AnchorKey(d.Training()), []byte(d))
}

// ReadAnchor returns the directory in an anchor, or "" if the anchor is missing, damaged or names the directory of another job.
func ReadAnchor(ctx context.Context, store blob.Store, key string) (Dir, error) {
	content, err := store.Get(ctx, key, maxAnchorBytes)
	if blob.IsLost(err) || errors.Is(err, blob.ErrTooLarge) {
		return "", nil
	}
	if d := Dir(content); err == nil && d.Check() == nil && AnchorKey(d.Training()) == key {
		return d, nil
	}
	return "", err
}

// Share keeps chunks of other directories for as long as d's job has checkpoints. The chunks are given by key, and belong to
// the given manifest of a job of the same team. Share returns false if that checkpoint was deleted in the meantime.
func (d Dir) Share(ctx context.Context, store blob.Store, manifest string, chunks []string) (bool, error) {
	if err := d.Anchor(ctx, store); err != nil {
		return false, err
	}
	holds := make(map[Dir][]string)
	for _, key := range chunks {
		owner, _ := DirOfKey(key)
		holds[owner] = append(holds[owner], strings.TrimPrefix(key, owner.Prefix()))
	}
	for owner, names := range holds {
		slices.Sort(names)
		content := []byte(strings.Join(names, "\n"))
		if err := store.Put(ctx, fmt.Sprintf("%s%s%s/%x", owner.Prefix(), holdsDir, d.Training(), sha256.Sum256(content)), content); err != nil {
			return false, err
		}
	}
	return hasKeys(ctx, store, manifest)
}

// Held returns the keys in d that other jobs need: their holds, and the chunks that these list. The caller must have deleted
// the manifests whose chunks it is about to delete. An unreadable hold is an error.
func (d Dir) Held(ctx context.Context, store blob.Store) (map[string]bool, error) {
	holds, err := store.List(ctx, d.Prefix()+holdsDir)
	if err != nil {
		return nil, err
	}
	held, isAlive := make(map[string]bool), make(map[string]bool)
	for _, hold := range holds {
		training := path.Dir(strings.TrimPrefix(hold.Key, d.Prefix()+holdsDir))
		if _, isKnown := isAlive[training]; !isKnown {
			if isAlive[training], err = hasKeys(ctx, store, AnchorKey(training), ManifestPrefix(training)); err != nil {
				return nil, err
			}
		}
		if !isAlive[training] {
			continue
		}
		content, err := store.Get(ctx, hold.Key, maxHoldBytes)
		if err != nil {
			return nil, err
		}
		held[hold.Key] = true
		for name := range strings.SplitSeq(string(content), "\n") {
			held[d.Prefix()+name] = true
		}
	}
	return held, nil
}

// IsHold reports whether a key of the directory is a hold.
func (d Dir) IsHold(key string) bool { return strings.HasPrefix(key, d.Prefix()+holdsDir) }

// hasKeys reports whether any key begins with one of the prefixes.
func hasKeys(ctx context.Context, store blob.Store, prefixes ...string) (bool, error) {
	for _, prefix := range prefixes {
		if objects, err := store.List(ctx, prefix); err != nil || len(objects) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}
