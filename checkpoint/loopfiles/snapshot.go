// Package loopfiles stores the output files of a custom training loop by version, so that they survive a restart.
//
//	checkpoints/<run>/<step>/outputs/snapshots/<lineage>-<version>
//	checkpoints/<run>/<step>/outputs/contents/<lineage>-<version>/objects/…
//
// The snapshot of version n has the files as they were when replica 0 submitted the gradient that leads to n. It is
// stored before that gradient is pushed, and stays valid until the next snapshot. The first step after a restart or in a
// new lineage always stores a snapshot, which hides the snapshots of abandoned steps. A snapshot refers only to its own
// contents and to its predecessor's, so Sweep needs no clock to separate garbage from uploads in progress.
//
// Start with Tracker, which the worker of replica 0 owns.
package loopfiles

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

const (
	snapshotsDir, contentsDir = "snapshots/", "contents/"
	maxSnapshotBytes          = 1 << 30
)

// Prefix returns the directory of a training job's snapshots. training is "<run>/<step>".
func Prefix(training string) string { return "checkpoints/" + training + "/outputs/" }

// Point identifies a version of a training job.
type Point struct {
	Lineage uint32
	Version uint64
}

// String returns the name of the point's snapshot. Names sort by lineage, and then by version.
func (p Point) String() string { return fmt.Sprintf("%010d-%020d", p.Lineage, p.Version) }

// entry is a file, directory or symbolic link.
type entry struct {
	Mode fs.FileMode `json:"mode"`
	Link string      `json:"link,omitempty"`
	// The remaining fields describe a file. Modified is in Unix nanoseconds, and Upload names the directory of the content.
	Modified int64  `json:"modified,omitempty"`
	Bytes    int64  `json:"bytes,omitempty"`
	Digest   string `json:"digest,omitempty"`
	Upload   string `json:"upload,omitempty"`
}

// snapshot lists the output files by their paths, which are absolute or relative to the script's directory.
type snapshot struct {
	Entries map[string]entry `json:"entries"`
	// Behind lists the files that have changed since version Exact. Entries has their content as of that version.
	Behind []string `json:"behind,omitempty"`
	Exact  uint64   `json:"exact"`
	// Omitted lists the paths that could not be stored.
	Omitted []string `json:"omitted,omitempty"`
}

func contents(store blob.Store, training, upload string) cas.Store {
	return cas.New(blob.WithPrefix(store, Prefix(training)+contentsDir+upload+"/"))
}

// list returns the points of a job's snapshots in ascending order.
func list(ctx context.Context, store blob.Store, training string) ([]Point, error) {
	prefix := Prefix(training) + snapshotsDir
	objects, err := store.List(ctx, prefix)
	var points []Point
	for _, o := range objects {
		var p Point
		if _, err := fmt.Sscanf(strings.TrimPrefix(o.Key, prefix), "%d-%d", &p.Lineage, &p.Version); err == nil {
			points = append(points, p)
		}
	}
	return points, err
}

// resolve returns the snapshot that is valid at a point.
func resolve(snapshots []Point, at Point) (Point, bool) {
	for _, p := range slices.Backward(snapshots) {
		if p.Lineage <= at.Lineage && p.Version <= at.Version {
			return p, true
		}
	}
	return Point{}, false
}

func snapshotKey(training string, p Point) string {
	return Prefix(training) + snapshotsDir + p.String()
}

func read(ctx context.Context, store blob.Store, training string, p Point) (s snapshot, err error) {
	content, err := store.Get(ctx, snapshotKey(training, p), maxSnapshotBytes)
	if err != nil {
		return s, err
	}
	if err := json.Unmarshal(content, &s); err != nil {
		return snapshot{}, fmt.Errorf("%w: %s: %w", cas.ErrDamaged, snapshotKey(training, p), err)
	}
	return s, nil
}

// Sweep deletes the snapshots and contents that neither the retained checkpoints nor a restart from step 0 need. All that
// is newer than these checkpoints remains. It returns the deleted objects.
func Sweep(ctx context.Context, store blob.Store, training string, retained []Point) (deleted []blob.Object, err error) {
	snapshots, err := list(ctx, store, training)
	if err != nil || len(snapshots) == 0 || len(retained) == 0 {
		return nil, err
	}
	newest := slices.MaxFunc(retained, func(a, b Point) int { return strings.Compare(a.String(), b.String()) })
	needed := make(map[string]bool) // by directory and name
	for _, at := range append(slices.Clone(retained), Point{Lineage: newest.Lineage}) {
		p, ok := resolve(snapshots, at)
		if !ok || needed[snapshotsDir+p.String()] {
			continue
		}
		s, err := read(ctx, store, training, p)
		if err != nil && !cas.IsPermanent(err) { // A damaged snapshot cannot be restored, and so needs no contents.
			return nil, err
		}
		needed[snapshotsDir+p.String()] = true
		for _, e := range s.Entries {
			needed[contentsDir+e.Upload] = true
		}
	}
	for _, dir := range []string{snapshotsDir, contentsDir} { // In this order, no snapshot refers to deleted content.
		objects, err := store.List(ctx, Prefix(training)+dir)
		if err != nil {
			return deleted, err
		}
		objects = slices.DeleteFunc(objects, func(o blob.Object) bool {
			name, _, _ := strings.Cut(strings.TrimPrefix(o.Key, Prefix(training)+dir), "/")
			return name > newest.String() || needed[dir+name]
		})
		if err := blob.DeleteObjects(ctx, store, objects); err != nil {
			return deleted, err
		}
		deleted = append(deleted, objects...)
	}
	return deleted, nil
}
