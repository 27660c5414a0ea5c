package source

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// A path or glob after a directory output is resolved inside that directory, as on disk.
func TestPathsInsideStoredDirectories(t *testing.T) {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	outputDir := filepath.Join(t.TempDir(), "by")
	for _, name := range []string{"oslo.csv", "rome.csv", "notes.txt", "more/bern.csv"} {
		file := filepath.Join(outputDir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(name), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	output, err := cas.New(store).PutFile(t.Context(), outputDir)
	if err != nil {
		t.Fatal(err)
	}
	files := New(store, nil)
	dir := PathOf(output)
	for _, name := range []string{".", ".."} { // Members must never become local paths.
		if found, err := files.Find(t.Context(), PathOf(cas.File{Name: name, Digest: output.Digest, Folder: true})); err == nil {
			t.Errorf("a directory named %q lists %q", name, found)
		}
	}
	for name, want := range map[string]string{
		"":               "oslo.csv rome.csv",
		"/":              "oslo.csv rome.csv",
		"/oslo.csv":      "oslo.csv",
		"/*.csv":         "oslo.csv rome.csv",
		"/more":          "more/bern.csv",
		"/more/":         "more/bern.csv",
		"/more/bern.csv": "more/bern.csv",
		"/paris.csv":     "",
	} {
		found, err := files.Find(t.Context(), dir+name)
		if (err != nil) != (want == "") {
			t.Errorf("by%s: %v", name, err)
		}
		var contents []string
		for _, path := range found {
			// A dataset lists its files with their digests.
			open := files.Of(dataloader.Dataset{Files: []dataloader.File{{Path: path, SHA256: strings.Repeat("0", 64)}}})
			in, err := open(t.Context(), path)
			if err != nil {
				t.Fatal(err)
			}
			content, err := io.ReadAll(io.NewSectionReader(in, 0, in.Size()))
			if err != nil {
				t.Fatal(err)
			}
			contents = append(contents, string(content))
		}
		if !slices.Equal(contents, strings.Fields(want)) {
			t.Errorf("by%s resolves to %v, want %s", name, contents, want)
		}
	}
}

// countingStore counts the calls of Get.
type countingStore struct {
	blob.Store
	gets int
}

func (s *countingStore) Get(ctx context.Context, key string, limit int64) ([]byte, error) {
	s.gets++
	return s.Store.Get(ctx, key, limit)
}

func TestFilesOfAStoredDirectoryShareItsChunks(t *testing.T) {
	local, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	dir, names := t.TempDir(), strings.Fields("a b c d e f g h")
	for _, name := range names {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	output, err := cas.New(local).PutFile(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	store := &countingStore{Store: local}
	files := New(store, nil)
	for _, name := range names {
		in, err := files.Open(t.Context(), PathOf(output)+name)
		if err != nil {
			t.Fatal(err)
		}
		if content, err := io.ReadAll(io.NewSectionReader(in, 0, in.Size())); string(content) != name || err != nil {
			t.Errorf("%s contains %q, error %v", name, content, err)
		}
	}
	if store.gets > 2 {
		t.Errorf("the archive was fetched %d times, want once for its index and once for its files", store.gets)
	}
}
