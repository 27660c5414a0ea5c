package partition

import (
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// drawKeys returns n keys that are numbered in order of appearance.
func drawKeys(t *rapid.T, n, distinct int) (keys []int32, count int) {
	for range n {
		key := rapid.IntRange(0, min(count, distinct-1)).Draw(t, "key")
		keys, count = append(keys, int32(key)), max(count, key+1)
	}
	return keys, count
}

func drawOrder(t *rapid.T, n int) []int32 {
	order := make([]int32, n)
	for i := range order {
		order[i] = int32(i)
	}
	return rapid.Permutation(order).Draw(t, "order")
}

// sizes returns the number of records in each part that have a key. A negative key matches all records.
func sizes(parts []uint8, numParts int, keys []int32, key int) []int {
	counts := make([]int, numParts)
	for record, part := range parts {
		if key < 0 || int(keys[record]) == key {
			counts[part]++
		}
	}
	return counts
}

func TestFoldsAreEvenInEveryStratum(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n, k := rapid.IntRange(1, 200).Draw(t, "n"), rapid.IntRange(2, 10).Draw(t, "k")
		strata, count := drawKeys(t, n, 6)
		parts := Records{Count: n, Strata: strata}.Folds(drawOrder(t, n), k)
		for stratum := -1; stratum < count; stratum++ {
			if s := sizes(parts, k, strata, stratum); slices.Max(s)-slices.Min(s) > 1 {
				t.Fatalf("stratum %d has folds of sizes %v", stratum, s)
			}
		}
	})
}

func TestHoldOutRoundsEachStratum(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n, share := rapid.IntRange(1, 200).Draw(t, "n"), rapid.Float64Range(0.01, 0.99).Draw(t, "share")
		strata, count := drawKeys(t, n, 20)
		parts := Records{Count: n, Strata: strata}.HoldOut(drawOrder(t, n), share)
		isCapped := false
		for stratum := range count {
			s := sizes(parts, 2, strata, stratum)
			exact := share * float64(s[Kept]+s[HeldOut])
			if s[Kept] == 0 || math.Abs(float64(s[HeldOut])-exact) >= 1 {
				t.Fatalf("stratum %d is divided into %v", stratum, s)
			}
			isCapped = isCapped || s[Kept] == 1
		}
		if got, want := sizes(parts, 2, nil, -1)[HeldOut], int(math.Round(share*float64(n))); got != want && !isCapped {
			t.Fatalf("%d records are held out, want %d", got, want)
		}
	})
}

func TestGroupsStayTogether(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n, k := rapid.IntRange(1, 200).Draw(t, "n"), rapid.IntRange(2, 6).Draw(t, "k")
		groups, count := drawKeys(t, n, 40)
		r, order, share := Records{Count: n, Groups: groups}, drawOrder(t, n), rapid.Float64Range(0.01, 0.99).Draw(t, "share")
		if rapid.Bool().Draw(t, "stratified") {
			r.Strata, _ = drawKeys(t, n, 3)
		}
		check := func(name string, parts []uint8, numParts int) (largest int) {
			for group := range count {
				s := sizes(parts, numParts, groups, group)
				s = slices.DeleteFunc(s, func(n int) bool { return n == 0 })
				if len(s) != 1 {
					t.Fatalf("%s: group %d is divided into %v", name, group, s)
				}
				largest = max(largest, s[0])
			}
			if s := sizes(parts, numParts, nil, -1); count >= numParts && slices.Min(s) == 0 {
				t.Fatalf("%s: %d groups make parts of sizes %v", name, count, s)
			}
			return largest
		}
		check("HoldOutLastGroups", r.HoldOutLastGroups(order, share), 2)
		held, folds := r.HoldOut(order, share), r.Folds(order, k)
		check("HoldOut", held, 2)
		largest := check("Folds", folds, k)
		if r.Strata != nil {
			return
		}
		if s := sizes(folds, k, nil, -1); slices.Max(s)-slices.Min(s) > largest {
			t.Fatalf("folds of sizes %v, but the largest group has %d records", s, largest)
		}
		if got := sizes(held, 2, nil, -1)[HeldOut]; math.Abs(float64(got)-share*float64(n)) > float64(largest) {
			t.Fatalf("%d of %d records are held out, but the largest group has %d", got, n, largest)
		}
	})
}
