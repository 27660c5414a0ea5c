package logarchive

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/weir-ml/weir/internal/blob"
)

const adoptedPrefix = root + "adopted/"

func (r Reservation) adoptedKey() string {
	return adoptedPrefix + strings.TrimPrefix(r.key(), numbersPrefix)
}

// IsOutdated reports whether a store is a copy from before a committed reservation, which was stored before it was committed
// (LA14). The evidence is that the store has only earlier ones. A store without any has lost its archive, which the shipper repairs.
func IsOutdated(ctx context.Context, store blob.Store, committed Reservation) (bool, error) {
	// Unlike a listing, the lookup of a new name does not come from the cache of an NFS client.
	if _, err := blob.Stat(ctx, store, committed.key()); !errors.Is(err, blob.ErrNotFound) {
		return false, err
	}
	found, err := listReservations(ctx, store)
	if err != nil {
		return false, err
	}
	isOutdated := false
	for _, r := range found {
		if r.Timeline != committed.Timeline {
			continue
		}
		if r.Runs >= committed.Runs && r.Versions >= committed.Versions {
			return false, nil
		}
		if _, err := blob.Stat(ctx, store, r.adoptedKey()); !errors.Is(err, blob.ErrNotFound) {
			return false, err
		}
		isOutdated = true
	}
	return isOutdated, nil
}

// AcceptOutdated makes IsOutdated accept a cluster's store as it is now. The next reservation ends that.
func AcceptOutdated(ctx context.Context, store blob.Store, cluster string) error {
	found, err := listReservations(ctx, store)
	if err != nil {
		return err
	}
	for _, r := range found {
		if r.Timeline.Cluster() != cluster {
			continue
		}
		if err := store.Put(ctx, r.adoptedKey(), nil); err != nil {
			return fmt.Errorf("accept the store of cluster %s: %w", cluster, err)
		}
	}
	return nil
}

func listReservations(ctx context.Context, store blob.Store) (found []Reservation, err error) {
	objects, err := store.List(ctx, numbersPrefix)
	if err != nil {
		return nil, fmt.Errorf("list the log archive: %w", err)
	}
	for _, o := range objects {
		if r, ok := parseReservation(o.Key); ok {
			found = append(found, r)
		}
	}
	return found, nil
}
