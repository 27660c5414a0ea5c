package runs

import (
	"strings"
	"testing"
)

func TestFaultInADaemonPointsToDrills(t *testing.T) {
	for _, text := range []string{"train/coordinator/1@2", "train/agent/0@2"} {
		if _, err := parseFault(text); err == nil || !strings.Contains(err.Error(), "weir drill run") {
			t.Errorf("%s: got %v", text, err)
		}
	}
}
