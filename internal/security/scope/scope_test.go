package scope_test

import (
	"bytes"
	"errors"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/blobtest"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/scope"
)

func newStore(t *testing.T) blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func TestUnlimitedStoreConforms(t *testing.T) {
	blobtest.Run(t, func(t *testing.T) blob.Store { return scope.New(newStore(t), nil) })
}

func TestKeysOutsideTheScopeDoNotExist(t *testing.T) {
	ctx, blobs := t.Context(), newStore(t)
	store := scope.New(blobs, &weirv1.TaskScope{OnlyTeam: true, Readable: []string{"models/a/"}, Writable: []string{"checkpoints/1/"}})
	for key, want := range map[string]struct{ read, write bool }{
		"checkpoints/1/x": {true, true}, "models/a/x": {true, false},
		"checkpoints/10/x": {}, "models/ab/x": {}, "raft/1": {}, "audit/1": {}, "objects/1": {}, "holders/1/team": {},
	} {
		if err := blobs.Put(ctx, key, []byte("x")); err != nil {
			t.Fatal(err)
		}
		_, err := store.Get(ctx, key, 1)
		listed, _ := store.List(ctx, key)
		touched, _ := store.Touch(ctx, key)
		if errors.Is(err, blob.ErrNotFound) == want.read || (len(listed) > 0) != want.read || touched != want.read {
			t.Errorf("%s: get %v, list %v, touch %v; want readable %v", key, err, listed, touched, want.read)
		}
		_, createErr := store.Create(ctx, key, nil)
		batchErr := blob.DeleteKeys(ctx, store, []string{"checkpoints/1/y", key})
		for _, err := range []error{createErr, batchErr, store.Put(ctx, key, nil), store.PutUnsynced(ctx, key, nil), store.Delete(ctx, key)} {
			if (err == nil) != want.write {
				t.Errorf("%s: write returned %v; want writable %v", key, err, want.write)
			}
		}
	}
}

func TestObjectsBelongToTheTeamsThatSuppliedThem(t *testing.T) {
	ctx, blobs := t.Context(), newStore(t)
	team := func(name string) *weirv1.TaskScope { return &weirv1.TaskScope{Team: name} }
	put := func(s *weirv1.TaskScope, content []byte, deps ...string) string {
		ref, err := cas.New(scope.New(blobs, s)).Put(ctx, content, deps...)
		if err != nil {
			t.Fatal(err)
		}
		return ref.Digest
	}
	large := bytes.Repeat([]byte("a"), cas.ChunkBytes+1)
	ofA, ofC, chunked := put(team("a"), []byte("of a")), put(team("c"), []byte("of c")), put(team("a"), large)
	wrapper := put(team("a"), []byte("wrapper"), ofA, ofC)
	coOwned := put(team("a"), []byte("equal"))
	put(team("b"), []byte("equal"))
	old, adopted := put(nil, []byte("old")), put(nil, []byte("adopted"))
	put(team("b"), []byte("adopted"))

	// A chunked upload is owned through its chunks.
	tail := put(team("b"), []byte("b"))
	head := put(team("b"), large[:cas.ChunkBytes])
	uploaded := cas.Ref{Digest: cas.Digest(append(large[:cas.ChunkBytes:cas.ChunkBytes], 'b')), Bytes: cas.ChunkBytes + 1}
	if err := errors.Join(cas.New(blobs).Join(ctx, uploaded, []string{head, tail}),
		blobs.Put(ctx, scope.OwnersPrefix+uploaded.Digest+"/"+scope.OwnedByChunks, nil)); err != nil {
		t.Fatal(err)
	}

	borrower := &weirv1.TaskScope{Team: "b", Shared: []*weirv1.SharedObjects{{Team: "a", Digests: []string{wrapper}}}}
	upgraded := &weirv1.TaskScope{Team: "c", UnownedObjects: true}
	for _, c := range []struct {
		name   string
		scope  *weirv1.TaskScope
		digest string
		want   bool
	}{
		{"own", team("a"), ofA, true},
		{"another team's", team("b"), ofA, false},
		{"another team's, for the default team", team(scope.DefaultTeam), ofA, false},
		{"own in chunks", team("a"), chunked, true},
		{"another team's in chunks", team(scope.DefaultTeam), chunked, false},
		{"a chunk of another team's", team(scope.DefaultTeam), cas.Digest([]byte("a")), false},
		{"uploaded in chunks", team("b"), uploaded.Digest, true},
		{"uploaded in chunks, of which one is owned", team("a"), uploaded.Digest, false},
		{"supplied by two teams", team("b"), coOwned, true},
		{"shared", borrower, wrapper, true},
		{"referenced by a shared object", borrower, ofA, true},
		{"referenced by a shared object, but a third team's", borrower, ofC, false},
		{"not shared", borrower, chunked, false},
		{"unowned, for the default team", team(scope.DefaultTeam), old, true},
		{"unowned, for a new team", team("c"), old, false},
		{"unowned, for a team from before the upgrade", upgraded, old, true},
		{"unowned until another team supplied it", upgraded, adopted, true},
		{"owned, for a team from before the upgrade", upgraded, ofA, false},
	} {
		objects := cas.New(scope.New(blobs, c.scope))
		_, getErr := objects.Get(ctx, c.digest, 2*cas.ChunkBytes)
		_, openErr := objects.Open(ctx, c.digest)
		for _, err := range []error{getErr, openErr} {
			if (c.want && err != nil) || (!c.want && !errors.Is(err, blob.ErrNotFound)) {
				t.Errorf("%s: %v; want readable %v", c.name, err, c.want)
			}
		}
	}
}
