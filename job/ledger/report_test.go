package ledger

import (
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestStallLowersProductiveShare(t *testing.T) {
	r := &weirv1.Ledger{ProductiveSeconds: 10, Ettr: 1}
	AddStall(r, 30*time.Second)
	Explain(r, nil)
	if want := "stalled now; 25.0% of 40 s was productive; 30 s spent on waiting (the current stall)"; r.Summary != want {
		t.Errorf("got %q, want %q", r.Summary, want)
	}
}
