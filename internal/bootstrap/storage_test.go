package bootstrap

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
)

func TestDefaultStorageIsInTheClusterDirectory(t *testing.T) {
	for _, name := range []string{"plain", "with space", "C#", "a%20b", "100%", "a?b", "a?", `[x]\y`, "é", "line\nbreak"} {
		directory := filepath.Join(t.TempDir(), name)
		url, warning := DefaultStorage(directory, directory)
		if err := CheckStorage(t.Context(), url); err != nil || warning != "" || !blob.IsStore(filepath.Join(directory, "storage")) {
			t.Errorf("%q: the store %s is somewhere else: %v %s", name, url, err, warning)
		}
	}
}

func TestMisplacedStoreStaysInUse(t *testing.T) {
	for name, misplaced := range map[string]string{"job#1/dev": "job", "a%20b": "a b/storage"} {
		root := t.TempDir()
		directory, misplaced := filepath.Join(root, name), filepath.Join(root, misplaced)
		intended := filepath.Join(directory, "storage")
		expect := func(when, want string) {
			t.Helper()
			url, warning := DefaultStorage(directory, directory)
			if got, _ := blob.DirectoryOf(url); got != want || strings.Contains(warning, misplaced) != (want == misplaced) {
				t.Errorf("%s, %s: got %s with warning %q, want %s", name, when, got, warning, want)
			}
		}
		if err := CheckStorage(t.Context(), "file://"+intended); err != nil { // as earlier releases did
			t.Fatal(err)
		}
		expect("new cluster beside another one's store", intended)
		if err := os.MkdirAll(directory, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(directory, "log.db"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		expect("existing cluster", misplaced)
		if err := os.CopyFS(intended, os.DirFS(misplaced)); err != nil {
			t.Fatal(err)
		}
		expect("after the move", intended)
	}
}
