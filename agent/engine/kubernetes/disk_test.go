package kubernetes

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestDiskLimitRequestsEphemeralStorage(t *testing.T) {
	for bytes, want := range map[uint64]any{0: nil, 1 << 30: "1073741824"} {
		if got := resources(&weirv1.Resources{DiskBytes: bytes}, nil).Requests["ephemeral-storage"]; got != want {
			t.Errorf("a limit of %d requests %v, want %v", bytes, got, want)
		}
	}
}
