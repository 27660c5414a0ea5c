package blob_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/blobtest"
)

func open(t *testing.T, url string) blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	return store
}

func TestConformance(t *testing.T) {
	t.Run("memory", func(t *testing.T) {
		blobtest.Run(t, func(t *testing.T) blob.Store { return open(t, "mem://") })
	})
	t.Run("directory", func(t *testing.T) {
		blobtest.Run(t, func(t *testing.T) blob.Store { return open(t, "file://"+t.TempDir()+"/made/on/demand") })
	})
	t.Run("prefix", func(t *testing.T) {
		blobtest.Run(t, func(t *testing.T) blob.Store { return blob.WithPrefix(open(t, "mem://"), "of/another/") })
	})
}

func TestOpenRejectsInvalidURLs(t *testing.T) {
	for _, url := range []string{"", "/tmp/x", "file://tmp/x", "file:x", "file:///tmp/x?a=b", "ftp://host/x", "file:///%zz"} {
		if _, err := blob.Open(t.Context(), url); err == nil {
			t.Errorf("Open(%q) succeeded, want an error", url)
		}
	}
}

func TestDirectoryCleansUpAfterDeadWriters(t *testing.T) {
	dir := t.TempDir()
	first := open(t, "file://"+dir)
	if err := first.Put(t.Context(), "kept", []byte("content")); err != nil {
		t.Fatal(err)
	}
	// Simulate a writer that was killed mid-write.
	torn := filepath.Join(dir, "~writing", "TORN")
	if err := os.WriteFile(torn, []byte("con"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chtimes(torn, time.Time{}, time.Now().Add(-2*time.Hour)); err != nil {
		t.Fatal(err)
	}
	if objects, err := first.List(t.Context(), ""); err != nil || len(objects) != 1 {
		t.Errorf("List = %v, %v; want only the complete object", objects, err)
	}
	second := open(t, "file://"+dir)
	if _, err := os.Stat(torn); !os.IsNotExist(err) {
		t.Errorf("the torn file is still there: %v", err)
	}
	for _, store := range []blob.Store{first, second} {
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestFailedWriteLeavesNoTempFile(t *testing.T) {
	dir := t.TempDir()
	store := open(t, "file://"+dir)
	defer store.Close()
	if err := store.Put(t.Context(), "object", []byte("content")); err != nil {
		t.Fatal(err)
	}
	// Writing the temporary file succeeds, but publishing it fails.
	if err := store.Put(t.Context(), "object/below", []byte("x")); err == nil {
		t.Error("Put below an object succeeded, want an error")
	}
	if created, err := store.Create(t.Context(), "object/below", []byte("x")); err == nil || created {
		t.Errorf("Create below an object = %v, %v; want an error", created, err)
	}
	if entries, err := os.ReadDir(filepath.Join(dir, "~writing")); err != nil || len(entries) != 0 {
		t.Errorf("temporary files are left: %v, %v", entries, err)
	}
}

func TestSymlinksCannotEscapeDirectory(t *testing.T) {
	outside, dir := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(outside, "secret"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(outside, filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	store := open(t, "file://"+dir)
	defer store.Close()
	if content, err := store.Get(t.Context(), "link/secret", 10); err == nil {
		t.Errorf("read %q from outside of the store", content)
	}
	if err := store.Put(t.Context(), "link/new", nil); err == nil {
		t.Error("wrote outside of the store")
	}
}
