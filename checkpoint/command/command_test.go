package command_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

func put(t *testing.T, store blob.Store, version uint64, content string) *weirv1.Checkpoint {
	t.Helper()
	file := filepath.Join(t.TempDir(), "model.bin")
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := command.Put(t.Context(), store, command.Location{Step: "R/clean", Version: version, Try: 1, Started: 2}, file, nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func openStore(t *testing.T) blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func TestFetchReturnsLatestIntactVersion(t *testing.T) {
	store := openStore(t)
	versions := []*weirv1.Checkpoint{put(t, store, 1, "one"), put(t, store, 2, "two"), put(t, store, 3, "three")}
	if c := versions[0]; c.File != "model.bin" || c.RawBytes != 3 || c.Training != "R/clean" {
		t.Errorf("Put returned %v", c)
	}
	read := func() string {
		t.Helper()
		c, file, err := command.Fetch(t.Context(), store, versions, t.TempDir())
		if c == nil {
			t.Fatal(err)
		}
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(content)
	}
	if got := read(); got != "three" {
		t.Errorf("the newest version holds %q", got)
	}
	if err := store.Delete(t.Context(), versions[2].Manifest); err != nil {
		t.Fatal(err)
	}
	if got := read(); got != "two" {
		t.Errorf("after deleting version 3: got %q, want two", got)
	}
}

// The latest version may turn out to be corrupt after part of it was downloaded under the name that the previous
// version also uses.
func TestFetchFallsBackAfterPartialDownload(t *testing.T) {
	store := openStore(t)
	v1, v2 := put(t, store, 1, "one"), put(t, store, 2, strings.Repeat("two", cas.ChunkBytes/2))
	objects, err := store.List(t.Context(), strings.TrimSuffix(v2.Manifest, "saved.json")+cas.Prefix)
	if err != nil || len(objects) < 3 {
		t.Fatalf("version 2 has the objects %v, %v", objects, err)
	}
	for _, o := range objects {
		if !strings.Contains(o.Key, v2.ModelDigest) { // keep the index object
			if err := store.Delete(t.Context(), o.Key); err != nil {
				t.Fatal(err)
			}
		}
	}
	found, file, fetchErr := command.Fetch(t.Context(), store, []*weirv1.Checkpoint{v1, v2}, t.TempDir())
	if found == nil {
		t.Fatal(fetchErr)
	}
	if content, err := os.ReadFile(file); err != nil || string(content) != "one" || fetchErr == nil {
		t.Errorf("version %d holds %q, %v; error for version 2: %v", found.Version, content, err, fetchErr)
	}
}

func TestDirectoryRoundTrip(t *testing.T) {
	store, dir := openStore(t), filepath.Join(t.TempDir(), "epoch-3")
	if err := os.MkdirAll(filepath.Join(dir, "inner"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "inner", "a"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := command.Put(t.Context(), store, command.Location{Step: "R/clean", Version: 1}, dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	_, file, err := command.Fetch(t.Context(), store, []*weirv1.Checkpoint{c}, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if content, err := os.ReadFile(filepath.Join(file, "inner", "a")); err != nil || string(content) != "x" || filepath.Base(file) != "epoch-3" {
		t.Errorf("%s holds %q, %v", file, content, err)
	}
}

func TestSweepKeepsRetainedAndNewerVersions(t *testing.T) {
	store := openStore(t)
	v1, v2, v3, v4 := put(t, store, 1, "one"), put(t, store, 2, "two"), put(t, store, 3, "three"), put(t, store, 4, "four")
	deleted, err := command.Sweep(t.Context(), store, "R/clean", []*weirv1.Checkpoint{v2, v3})
	if err != nil || deleted != 1 {
		t.Fatalf("%d versions deleted, %v", deleted, err)
	}
	for c, want := range map[*weirv1.Checkpoint]bool{v1: false, v2: true, v3: true, v4: true} {
		_, _, err := command.Fetch(t.Context(), store, []*weirv1.Checkpoint{c}, t.TempDir())
		if (err == nil) != want || (!want && !errors.Is(err, blob.ErrNotFound)) {
			t.Errorf("version %d: %v", c.Version, err)
		}
	}
}
