package route

import (
	"cmp"
	"errors"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// ErrGap is returned for a delta whose base table the receiver does not have. The receiver must request the full table.
var ErrGap = errors.New("received an incremental update for an unknown version of the routing table")

// Merge applies an update, which is either a full table or a delta, and returns the new table. It does not modify
// table, which is nil before the first update. The result is incomplete and must not be used while its More field is
// set.
func Merge(table, update *weirv1.Routes) (*weirv1.Routes, error) {
	if update.GetSince() == 0 {
		return update, nil
	}
	if update.Since != table.GetIndex() {
		return nil, ErrGap
	}
	return &weirv1.Routes{
		Index: update.Index, More: update.More,
		Routes: mergeEntries(table.Routes, update.Routes, update.Gone.GetRoutes()),
		Pools:  mergeEntries(table.Pools, update.Pools, update.Gone.GetPools()),
		Models: mergeEntries(table.Models, update.Models, update.Gone.GetModels()),
		Doors:  cmp.Or(update.Doors, table.Doors),
	}, nil
}

// mergeEntries merges two sorted lists and omits the names in removed. An entry of updated replaces an old one of the
// same name.
func mergeEntries[E entry](old, updated []E, removed []string) []E {
	if len(updated)+len(removed) == 0 {
		return old
	}
	list := make([]E, 0, len(old)+len(updated))
	for len(old)+len(updated) > 0 {
		switch order := compareHeads(old, updated); {
		case order < 0:
			if _, isRemoved := slices.BinarySearch(removed, old[0].GetName()); !isRemoved {
				list = append(list, old[0])
			}
			old = old[1:]
		case order == 0:
			old = old[1:]
		default:
			list = append(list, updated[0])
			updated = updated[1:]
		}
	}
	return list
}

// compareHeads compares the first entries of two lists. An empty list sorts last.
func compareHeads[E entry](a, b []E) int {
	switch {
	case len(b) == 0:
		return -1
	case len(a) == 0:
		return 1
	}
	return byName(a[0], b[0])
}
