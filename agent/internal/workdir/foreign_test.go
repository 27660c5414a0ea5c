package workdir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/internal/host/ownfiles"
)

func TestDirectoryWithOtherFilesIsNotDisposable(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "python"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := CheckDisposable(dir); err != nil {
		t.Errorf("the directory of an earlier agent: %v", err)
	}
	if err := os.WriteFile(filepath.Join(dir, "secret"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if CheckDisposable(dir) == nil {
		t.Error("the directory of a coordinator is disposable")
	}
	if err := ownfiles.Mark(dir); err != nil {
		t.Fatal(err)
	}
	if err := CheckDisposable(dir); err != nil {
		t.Errorf("a marked directory: %v", err)
	}
}
