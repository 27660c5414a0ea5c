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
func Merge(table, part *weirv1.Routes) (*weirv1.Routes, error) {
	if part.GetSince() == 0 {
		return part, nil
	}
	if part.Since != table.GetIndex() {
		return nil, ErrGap
	}
	return &weirv1.Routes{
		Index: part.Index, More: part.More,
		Routes: mergeEntries(table.Routes, part.Routes, part.Gone.GetRoutes()),
		Pools:  mergeEntries(table.Pools, part.Pools, part.Gone.GetPools()),
		Models: mergeEntries(table.Models, part.Models, part.Gone.GetModels()),
		Doors:  cmp.Or(part.Doors, table.Doors),
	}, nil
}

// mergeEntries merges two sorted lists and omits the names in gone. An entry of fresh replaces a known one of the same
// name.
func mergeEntries[E entry](known, fresh []E, gone []string) []E {
	if len(fresh)+len(gone) == 0 {
		return known
	}
	list := make([]E, 0, len(known)+len(fresh))
	for len(known)+len(fresh) > 0 {
		switch order := compareHeads(known, fresh); {
		case order < 0:
			if _, left := slices.BinarySearch(gone, known[0].GetName()); !left {
				list = append(list, known[0])
			}
			known = known[1:]
		case order == 0:
			known = known[1:]
		default:
			list = append(list, fresh[0])
			fresh = fresh[1:]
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
