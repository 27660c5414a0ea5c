package blob_test

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/blob"
)

// fullStore is a store that is out of disk space.
type fullStore struct{ blob.Store }

func (fullStore) Create(context.Context, string, []byte) (bool, error) {
	return false, fmt.Errorf("blob: create a: %w", syscall.ENOSPC)
}

func TestFullStoreIsReportedWhileWritesFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &blob.Watched{Store: fullStore{}, URL: "file:///srv/weir"}
		if got := w.BlockedReason(); got != "" {
			t.Errorf("before the first write: %q", got)
		}
		if _, err := w.Create(t.Context(), "a", nil); err == nil {
			t.Fatal("written")
		}
		if got := w.BlockedReason(); !strings.Contains(got, "file:///srv/weir is full") {
			t.Errorf("after a failed write: %q", got)
		}
		time.Sleep(time.Minute)
		if got := w.BlockedReason(); got != "" {
			t.Errorf("a minute later: %q", got)
		}
	})
}
