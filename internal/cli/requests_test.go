package cli

import (
	"archive/tar"
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestFetchingRequestsAgainAddsNewFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "flats-requests") + "/"
	fetch := func(content string, cut int, names ...string) (int, error) {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		for _, name := range names {
			err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Size: int64(len(content)), Mode: 0o644})
			if _, writeErr := w.Write([]byte(content)); errors.Join(err, writeErr) != nil {
				t.Fatal(err, writeErr)
			}
		}
		archive.Truncate(archive.Len() - cut)
		return addFiles(&weirv1.ReadFileResponse{Folder: true}, &archive, path)
	}
	if added, err := fetch("first", 0, "a", "b"); added != 2 || err != nil {
		t.Fatalf("first fetch: %d files, %v", added, err)
	}
	if added, err := fetch("second", 0, "b", "c"); added != 1 || err != nil {
		t.Fatalf("second fetch: %d files, %v", added, err)
	}
	if _, err := fetch("third", 1, "d", "e"); err == nil {
		t.Error("a truncated transfer succeeds")
	}
	files, err := os.ReadDir(path)
	got := make(map[string]string)
	for _, file := range files {
		content, _ := os.ReadFile(filepath.Join(path, file.Name())) // An unreadable file fails the comparison.
		got[file.Name()] = string(content)
	}
	if want := map[string]string{"a": "first", "b": "first", "c": "second"}; err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v (%v), want %v", got, err, want)
	}
}
