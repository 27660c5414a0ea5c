package paramserver

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
)

func TestTableFileErrorStopsServer(t *testing.T) {
	s := &host{cfg: Config{Folder: filepath.Join(t.TempDir(), "tables")}}
	s.group, s.ctx = errgroup.WithContext(context.Background())
	f, err := s.openTableFile()
	if err != nil {
		t.Fatal(err)
	}
	if entries, err := os.ReadDir(s.cfg.Folder); err != nil || len(entries) > 0 {
		t.Errorf("%d files would outlive the process: %v", len(entries), err)
	}
	if _, err := f.WriteAt([]byte("rows"), 10); err != nil {
		t.Error(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := f.ReadAt(make([]byte, 4), 10); err == nil {
		t.Error("a closed file was read")
	}
	<-s.ctx.Done()
	if err := s.group.Wait(); err == nil || isPermanent(err) || !strings.Contains(err.Error(), "embedding table on disk") {
		t.Errorf("server error is %v, want a retryable disk error", err)
	}
}
