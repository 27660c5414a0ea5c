package cli

import (
	"strings"
	"testing"
)

func TestInvalidQuotaListsTheUnits(t *testing.T) {
	if _, err := run(t, "store", "quota", "speech", "1.5gb"); err == nil || !strings.Contains(err.Error(), "GB, TB, KiB") {
		t.Errorf("got %v", err)
	}
}
