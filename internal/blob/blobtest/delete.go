package blobtest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
)

func expectKeys(t *testing.T, store blob.Store, want ...string) {
	t.Helper()
	objects, err := store.List(t.Context(), "")
	if got := blob.KeysOf(objects); err != nil || !slices.Equal(got, want) {
		t.Errorf("the store has %d keys, starting with %q, want %q; error %v", len(got), got[:min(len(got), 5)], want, err)
	}
}

func testDeleteKeys(t *testing.T, store blob.Store) {
	ctx := t.Context()
	fill(t, store, "a/1", "a/2", "a/20", "b/x=1")
	if err := blob.DeleteKeys(ctx, store, []string{"a/1", "../b"}); err == nil {
		t.Error("an illegal key was accepted")
	}
	if err := blob.DeleteKeys(ctx, store, nil); err != nil {
		t.Error(err)
	}
	expectKeys(t, store, "a/1", "a/2", "a/20", "b/x=1")
	keys := []string{"a/2", "a/2"}
	for i := range blob.BatchKeys {
		keys = append(keys, fmt.Sprintf("missing/%d", i))
	}
	if err := blob.DeleteKeys(ctx, store, append(keys, "b/x=1")); err != nil {
		t.Error(err)
	}
	expectKeys(t, store, "a/1", "a/20")
	fill(t, store, "ab")
	if err := blob.DeleteFunc(ctx, store, "a/", func(o blob.Object) bool { return o.Key != "a/1" }); err != nil {
		t.Error(err)
	}
	expectKeys(t, store, "a/1", "ab")
}
