package blobtest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
)

func fill(t *testing.T, store blob.Store, keys ...string) {
	t.Helper()
	for _, key := range keys {
		if err := store.PutUnsynced(t.Context(), key, []byte(key)); err != nil {
			t.Fatal(err)
		}
	}
}

func testWalk(t *testing.T, store blob.Store) {
	fill(t, store, "a/x/1", "a/y", "a/x/2", "a-b", "a.c/1", "ab/1", "b")
	for _, prefix := range []string{"", "a", "a/", "a/x", "a/x/", "a/y", "b/", "missing/"} {
		want, err := store.List(t.Context(), prefix)
		if err != nil {
			t.Fatal(err)
		}
		var got []blob.Object
		if err := blob.Walk(t.Context(), store, prefix, func(o blob.Object) error { got = append(got, o); return nil }); err != nil {
			t.Fatal(err)
		}
		for _, dir := range []string{"a/", "a/x/"} {
			var inside []bool
			for _, o := range got {
				inside = append(inside, strings.HasPrefix(o.Key, dir))
			}
			inside = slices.Compact(inside)
			if slices.Contains(inside[slices.Index(inside, true)+1:], true) {
				t.Errorf("prefix %q: the objects below %s are not consecutive in %v", prefix, dir, got)
			}
		}
		slices.SortFunc(got, func(a, b blob.Object) int { return strings.Compare(a.Key, b.Key) })
		if !slices.EqualFunc(got, want, func(a, b blob.Object) bool {
			return a.Key == b.Key && a.Bytes == b.Bytes && a.Modified.Equal(b.Modified)
		}) {
			t.Errorf("prefix %q: walked %v, listed %v", prefix, got, want)
		}
	}
	stop, visits := errors.New("stop"), 0
	if err := blob.Walk(t.Context(), store, "", func(blob.Object) error { visits++; return stop }); err != stop || visits != 1 {
		t.Errorf("a failing visitor was called %d times, and Walk returned %v", visits, err)
	}
	if err := blob.Walk(t.Context(), store, "../", func(blob.Object) error { return nil }); err == nil {
		t.Error("an illegal prefix was accepted")
	}
}

func testWalkAndDelete(t *testing.T, store blob.Store) {
	const count = 1100 // more than one page of a bucket, and two reads of a directory
	for i := range count {
		fill(t, store, fmt.Sprintf("many/%d", i))
	}
	fill(t, store, "many-more")
	visits := 0
	if err := blob.Walk(t.Context(), store, "many/", func(o blob.Object) error {
		visits++
		return store.Delete(t.Context(), o.Key)
	}); err != nil {
		t.Fatal(err)
	}
	if remaining, err := store.List(t.Context(), ""); err != nil || visits != count || len(remaining) != 1 {
		t.Errorf("%d visits of %d objects, %d left, %v", visits, count, len(remaining), err)
	}
}

func testStat(t *testing.T, store blob.Store) {
	fill(t, store, "a/b", "a/bc")
	if o, err := blob.Stat(t.Context(), store, "a/b"); err != nil || o.Key != "a/b" || o.Bytes != 3 || o.Modified.IsZero() {
		t.Errorf("got %v, %v", o, err)
	}
	for _, key := range []string{"a", "a/c", "b"} {
		if _, err := blob.Stat(t.Context(), store, key); !errors.Is(err, blob.ErrNotFound) {
			t.Errorf("%s: got %v, want ErrNotFound", key, err)
		}
	}
}
