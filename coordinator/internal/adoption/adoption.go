// Package adoption decides whether a blob store without an identity is the one that a cluster's state refers to (LA7).
// Release 1.0.0 marked no store. Start with Expect.
package adoption

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/coordinator/internal/core/logarchive"
	"github.com/weir-ml/weir/coordinator/runs"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/state"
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
	for _, version := range m.Versions("", "") {
		digests, _ := cas.References(version.Value) // A value that is not JSON references nothing.
		if len(digests) > 0 {
			files = append(files, reference{fmt.Sprintf("%s %s@%d", version.Kind, version.Name, version.Version), cas.Prefix + digests[0]})
		}
	}
	for _, version := range m.Models("") {
		models = append(models, reference{fmt.Sprintf("model %s@%d", version.Model, version.Version), version.Prefix + "/"})
	}
	c := ExpectArchive(m)
	c.objects, c.directories = sample(files), sample(models)
	if number, digest := m.Archive(); number > 0 {
		c.objects = append(c.objects, reference{"the records of the last finished runs", runs.Head{Number: number, Digest: digest}.Key()})
	}
	return c
}

// sample returns at most maxSamples evenly spaced references, including the first and the last.
func sample(all []reference) []reference {
	if len(all) <= maxSamples {
		return all
	}
	chosen := make([]reference, maxSamples)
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
	for _, object := range c.objects {
		_, err := blob.Stat(ctx, store, object.key)
		if errors.Is(err, blob.ErrNotFound) {
			return object.subject, nil
		}
		if err != nil {
			return "", err
		}
	}
	for _, directory := range c.directories {
		objects, err := store.List(ctx, directory.key)
		if err != nil {
			return "", err
		}
		if len(objects) == 0 {
			return directory.subject, nil
		}
	}
	return "", nil
}
