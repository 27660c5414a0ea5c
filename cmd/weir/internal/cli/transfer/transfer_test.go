package transfer

import (
	"archive/tar"
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
)

func TestSaveIsAtomic(t *testing.T) {
	t.Chdir(t.TempDir())
	const content = "id,prediction\n1,yes\n"
	file := &weirv1.ReadFileResponse{Name: "predictions.csv", Bytes: uint64(len(content))}
	if err := Save(file, strings.NewReader(content), "predictions.csv"); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile("predictions.csv"); err != nil || string(got) != content {
		t.Errorf("got %q, %v", got, err)
	}
	if err := Save(file, strings.NewReader(content), "predictions.csv"); err == nil || !strings.Contains(err.Error(), "already exists") {
		t.Errorf("a file was overwritten: %v", err)
	}
	if err := Save(file, strings.NewReader(content[:5]), "half.csv"); err == nil {
		t.Error("got no error for a truncated download")
	}
	if leftover, err := filepath.Glob("half*"); err != nil || len(leftover) > 0 {
		t.Errorf("left over: %q, %v", leftover, err)
	}

	var archive bytes.Buffer
	if err := cas.Archive(&archive, ".", []string{"predictions.csv"}); err != nil {
		t.Fatal(err)
	}
	if err := Save(&weirv1.ReadFileResponse{Name: "report", Folder: true}, &archive, "report"); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile("report/predictions.csv"); err != nil || string(got) != content {
		t.Errorf("in the directory: %q, %v", got, err)
	}
}

func TestMergeAddsOnlyNewFiles(t *testing.T) {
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
		return Merge(&weirv1.ReadFileResponse{Folder: true}, &archive, path)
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
