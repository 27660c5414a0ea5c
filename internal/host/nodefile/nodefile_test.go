package nodefile_test

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/nodefile"
)

const content = "frozen weights"

var digest = cas.Digest([]byte(content))

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newWorker(t *testing.T, node string) nodefile.Dir {
	t.Helper()
	dir, err := os.MkdirTemp(node, nodefile.DirPrefix)
	must(t, err)
	return nodefile.Dir(dir)
}

func TestWorkersShareOneDownload(t *testing.T) {
	node := t.TempDir()
	files, sources := make([]nodefile.File, 8), make([]*strings.Reader, 8)
	var group sync.WaitGroup
	for i := range files {
		dir := newWorker(t, node)
		sources[i] = strings.NewReader(content)
		group.Go(func() {
			var err error
			if files[i], err = dir.Fetch(t.Context(), digest, sources[i]); err != nil {
				t.Error(err)
			}
		})
	}
	group.Wait()
	downloaded := 0
	for _, source := range sources {
		downloaded += len(content) - source.Len()
	}
	if downloaded != len(content) {
		t.Errorf("downloaded %d bytes, want %d", downloaded, len(content))
	}

	created, err := newWorker(t, node).Create(t.Context(), func(w io.Writer) error {
		_, err := io.WriteString(w, content)
		return err
	})
	must(t, err)
	want, err := os.Stat(created.Path)
	must(t, err)
	for _, file := range files {
		info, err := os.Stat(file.Path)
		must(t, err)
		if !os.SameFile(info, want) || info.Mode() != 0o444 {
			t.Errorf("%s with mode %v is not the one read-only copy", file.Path, info.Mode())
		}
		must(t, os.RemoveAll(filepath.Dir(file.Path)))
	}
	if left, _ := filepath.Glob(filepath.Join(node, "*", "*")); len(left) != 1 {
		t.Errorf("the last worker has the files %v, want one", left)
	}
}

func TestDamagedContentIsNeverReturned(t *testing.T) {
	node := t.TempDir()
	if _, err := newWorker(t, node).Fetch(t.Context(), digest, strings.NewReader("other")); err == nil {
		t.Error("a damaged download was accepted")
	}
	first, err := newWorker(t, node).Fetch(t.Context(), digest, strings.NewReader(content))
	must(t, err)
	must(t, os.Chmod(first.Path, 0o600))
	must(t, os.WriteFile(first.Path, []byte(strings.ToUpper(content)), 0o600))
	second, err := newWorker(t, node).Fetch(t.Context(), digest, strings.NewReader(content))
	must(t, err)
	if got, err := os.ReadFile(second.Path); string(got) != content {
		t.Errorf("beside a damaged copy: got %q, %v", got, err)
	}
}
