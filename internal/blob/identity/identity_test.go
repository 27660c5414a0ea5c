package identity_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/blobtest"
	"github.com/weir-ml/weir/internal/blob/identity"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// open returns a store of the cluster "ours" at a path where nothing is yet, and a function that puts a directory there.
// Like a mount, a symbolic link changes what the path refers to, and leaves open directories as they are.
func open(t *testing.T, timeout time.Duration) (store *identity.Store, mount func(directory string)) {
	path := filepath.Join(t.TempDir(), "store")
	store, err := identity.Open(t.Context(), identity.Config{URL: blob.DirectoryURL(path), Open: blob.Open, Timeout: timeout})
	check(t, err)
	t.Cleanup(func() { check(t, store.Close()) })
	store.Bind(identity.Cluster("ours"))
	return store, func(directory string) {
		check(t, os.Symlink(directory, path+".new"))
		check(t, os.Rename(path+".new", path))
	}
}

func markedDirectory(t *testing.T, cluster string) string {
	directory := t.TempDir()
	store, err := blob.Open(t.Context(), blob.DirectoryURL(directory))
	check(t, err)
	defer store.Close()
	check(t, identity.Mark(t.Context(), store, cluster))
	return directory
}

func wantRefusals(t *testing.T, store *identity.Store) {
	t.Helper()
	ctx := t.Context()
	errs := map[string]error{
		"Put": store.Put(ctx, "a", nil), "PutUnsynced": store.PutUnsynced(ctx, "a", nil), "Delete": store.Delete(ctx, "a"),
		"Walk": store.Walk(ctx, "", func(blob.Object) error { return nil }), "Missing": store.Missing(),
	}
	_, errs["Create"] = store.Create(ctx, "a", nil)
	_, errs["Touch"] = store.Touch(ctx, "a")
	_, errs["Get"] = store.Get(ctx, "a", 1)
	_, errs["List"] = store.List(ctx, "")
	_, errs["Stat"] = store.Stat(ctx, "a")
	_, _, errs["Stream"] = store.Stream(ctx, "a", 1)
	for method, err := range errs {
		if !identity.IsMissing(err) || !errors.Is(err, blob.ErrUnavailable) || errors.Is(err, blob.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: got %v, want a missing store that is not mistaken for a missing object", method, err)
		}
	}
}

func TestConformance(t *testing.T) {
	blobtest.Run(t, func(t *testing.T) blob.Store {
		store, _ := open(t, 0)
		store.Bind(identity.Cluster("")) // The suite expects an empty store, so it has no marker.
		return store
	})
}

func TestStoreFollowsMounts(t *testing.T) {
	store, mount := open(t, 0)
	wantRefusals(t, store)
	mountPoint, ours := t.TempDir(), markedDirectory(t, "ours")
	for _, wrong := range []string{mountPoint, markedDirectory(t, "theirs"), mountPoint} {
		mount(wrong)
		wantRefusals(t, store)
		mount(ours)
		check(t, store.Put(t.Context(), "a", nil))
		check(t, store.Missing())
		check(t, os.Remove(filepath.Join(ours, "a")))
	}
	if entries, err := os.ReadDir(mountPoint); err != nil || len(entries) > 0 {
		t.Errorf("the mount point has %v, %v", entries, err)
	}

	copied := t.TempDir()
	check(t, os.CopyFS(copied, os.DirFS(ours)))
	mount(copied)
	check(t, store.Put(t.Context(), "a", nil))
	check(t, os.Remove(filepath.Join(copied, "a")))
}

func TestCallWaitsForTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, mount := open(t, time.Minute)
		wantRefusals(t, store)
		result := make(chan error)
		go func() { result <- store.Put(t.Context(), "a", nil) }()
		synctest.Wait()
		mount(markedDirectory(t, "ours"))
		check(t, <-result)
	})
}

func TestBucketIsCheckedOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		bucket, err := blob.Open(ctx, "mem://")
		check(t, err)
		store, err := identity.Open(ctx, identity.Config{URL: "mem://", Open: func(context.Context, string) (blob.Store, error) { return bucket, nil }})
		check(t, err)
		if store.Put(ctx, "a", nil) == nil {
			t.Error("a write succeeded before the owner was known")
		}
		store.Bind(identity.Cluster("ours"))
		wantRefusals(t, store)
		check(t, identity.Mark(ctx, bucket, "ours"))
		check(t, store.Check(ctx))
		check(t, blob.DeleteAll(ctx, bucket, ""))
		check(t, store.Check(ctx))
		<-time.After(time.Minute) // virtual time
		wantRefusals(t, store)
	})
}
