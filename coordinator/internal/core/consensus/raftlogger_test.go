package consensus

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A dead peer must not fill the log.
func TestRaftLoggerSuppressesRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		logger := NewRaftLogger(slog.New(slog.NewTextHandler(&log, nil)))
		for range 90 {
			for _, peer := range []string{"c2", "c3"} {
				logger.Error("failed to heartbeat to", "peer", peer, "backoff time", time.Now())
			}
			<-time.After(time.Second)
		}
		if lines := strings.Count(log.String(), "\n"); lines != 4 {
			t.Errorf("%d lines in 90 seconds about two peers:\n%s", lines, &log)
		}
	})
}
