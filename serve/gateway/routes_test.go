package gateway

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// stalledWriter takes a minute for each write.
type stalledWriter struct{}

func (stalledWriter) Write(p []byte) (int, error) {
	time.Sleep(time.Minute)
	return len(p), nil
}

func TestStallDoesNotFreezeTheRoutingTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := routeWatcher{
			path: filepath.Join(t.TempDir(), "routes"), fleet: new(fleet), changed: make(chan struct{}),
			logger: slog.New(slog.NewTextHandler(stalledWriter{}, nil)),
		}
		for _, content := range []string{"damaged, so the poll logs a warning", ""} {
			if err := os.WriteFile(w.path, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
			w.poll()
			time.Sleep(maxPollPause)
		}
		if w.table() == nil {
			t.Error("the table that was written after the stall is not loaded")
		}
	})
}
