// Package adoption decides whether a blob store without an identity is the one that a cluster's state refers to (LA7).
// Release 1.0.0 marked no store. Start with Expect.
package adoption

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/runs"
)

// maxSamples limits how many files, and how many models, are looked up. Calls to the store wait for the lookups.
const maxSamples = 16

// ClusterID returns the ID of a cluster, or "" before its first timeline. It survives restores and secret rotations.
func ClusterID(m *state.Machine) string {
	return logarchive.Timeline(m.LogArchive().GetTimeline()).Cluster()
}

// HasUsedStore reports whether a cluster has written to the log archive of any store. Run numbers are reserved in the
// archive before they appear in the state (LA3), so a reservation proves a write.
func HasUsedStore(m *state.Machine) bool { return m.LogArchive().GetRunLimit() > 0 }

// Contents is what a cluster's store must hold.
type Contents struct {
	// archiveOf is the ID of the cluster, if it has a log archive.
	archiveOf string
	// objects are referenced by key, and directories by prefix.
	objects, directories []reference
}

type reference struct{ subject, key string }

// ExpectArchive returns only the log archive. It suits a follower, whose state may still refer to deleted data.
func ExpectArchive(m *state.Machine) Contents {
	if !HasUsedStore(m) {
		return Contents{}
	}
	return Contents{archiveOf: ClusterID(m)}
}

// Expect returns the log archive and a sample of the data that m refers to. The archive alone proves too little, because
// release 1.0.0 also wrote it to an empty mount point.
func Expect(m *state.Machine) Contents {
	var files, models []reference
	for _, version := range sample(oldestFirst(m.Versions("", ""))) {
		digests, _ := cas.References(version.Value) // A value that is not JSON references nothing.
		if len(digests) > 0 {
			files = append(files, reference{fmt.Sprintf("%s %s@%d", version.Kind, version.Name, version.Version), cas.Prefix + digests[0]})
		}
	}
	for _, version := range sample(oldestFirst(m.Models(""))) {
		models = append(models, reference{fmt.Sprintf("model %s@%d", version.Model, version.Version), version.Prefix + "/"})
	}
	c := ExpectArchive(m)
	c.objects, c.directories = files, models
	if number, digest := m.Archive(); number > 0 {
		c.objects = append(c.objects, reference{"the records of the last finished runs", runs.Head{Number: number, Digest: digest}.Key()})
	}
	return c
}

// oldestFirst sorts versions, so that a sample includes the newest, which an outdated copy of the store lacks.
func oldestFirst[T interface{ GetCreatedAt() *timestamppb.Timestamp }](versions []T) []T {
	slices.SortStableFunc(versions, func(a, b T) int { return a.GetCreatedAt().AsTime().Compare(b.GetCreatedAt().AsTime()) })
	return versions
}

// sample returns at most maxSamples evenly spaced elements, including the first and the last.
func sample[T any](all []T) []T {
	if len(all) <= maxSamples {
		return all
	}
	chosen := make([]T, maxSamples)
	for i := range chosen {
		chosen[i] = all[i*(len(all)-1)/(maxSamples-1)]
	}
	return chosen
}

// FirstMissing names the first of the contents that a store lacks, or returns "" if it has them all.
func (c Contents) FirstMissing(ctx context.Context, store blob.Store) (string, error) {
	if c.archiveOf != "" {
		listing, err := logarchive.List(ctx, store)
		if err != nil {
			return "", err
		}
		if !listing.HasCluster(c.archiveOf) {
			return "the cluster's log archive", nil
		}
	}
	missing, err := c.MissingData(ctx, store)
	if len(missing) == 0 {
		return "", err
	}
	return missing[0], nil
}

// MissingData names the sampled data that a store lacks.
func (c Contents) MissingData(ctx context.Context, store blob.Store) (missing []string, err error) {
	for _, object := range c.objects {
		_, err := blob.Stat(ctx, store, object.key)
		if errors.Is(err, blob.ErrNotFound) {
			missing = append(missing, object.subject)
		} else if err != nil {
			return nil, err
		}
	}
	for _, directory := range c.directories {
		objects, err := store.List(ctx, directory.key)
		if err != nil {
			return nil, err
		}
		if len(objects) == 0 {
			missing = append(missing, directory.subject)
		}
	}
	return missing, nil
}
