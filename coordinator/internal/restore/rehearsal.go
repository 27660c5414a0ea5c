package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/blob"
)

const (
	// parallelCopies is the number of objects that are copied, and thus held in memory, at a time.
	parallelCopies = 4
	maxObjectBytes = 64 << 30
)

// uncopiedDirectories hold the original's archive and identity, and the messages of its running processes.
var uncopiedDirectories = []string{"raft", "cluster", "check", "engine", "letters"}

// checkRehearsal returns an error if a rehearsal would change anything that belongs to a cluster (LA11).
func (r *Options) checkRehearsal(ctx context.Context) error {
	if r.Backup == nil && !r.FromStore {
		return errors.New("a rehearsal needs a backup file, or --storage and --secret-file; it cannot use a coordinator's data directory")
	}
	return blob.Walk(ctx, r.Rehearsal, "", func(o blob.Object) error {
		return fmt.Errorf("--rehearse-in: the store is not empty (it has %s); pass a new directory or bucket prefix", o.Key)
	})
}

// copyStore copies a cluster's data, while the cluster may be running.
func copyStore(ctx context.Context, source, target blob.Store) error {
	copies, ctx := errgroup.WithContext(ctx)
	copies.SetLimit(parallelCopies)
	walkErr := blob.Walk(ctx, source, "", func(o blob.Object) error {
		if directory, _, _ := strings.Cut(o.Key, "/"); !slices.Contains(uncopiedDirectories, directory) {
			copies.Go(func() error { return copyObject(ctx, source, target, o.Key) })
		}
		return nil
	})
	if err := copies.Wait(); err != nil {
		return err
	}
	return walkErr
}

func copyObject(ctx context.Context, source, target blob.Store, key string) error {
	content, err := source.Get(ctx, key, maxObjectBytes)
	if blob.IsLost(err) {
		return nil // The cluster has deleted it since the listing, or a copy would get a valid checksum for its damage.
	} else if err != nil {
		return err
	}
	return target.PutUnsynced(ctx, key, content)
}
