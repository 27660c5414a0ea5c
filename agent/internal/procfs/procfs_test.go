package procfs

import (
	"testing"
	"testing/fstest"
)

func TestField(t *testing.T) {
	root := fstest.MapFS{"meminfo": {Data: []byte("MemTotal: 16 kB\nMemFree:   4 kB\n")}}
	if got, err := Field(root, "meminfo", "MemFree:"); got != 4 || err != nil {
		t.Errorf("Field = %d, %v, want 4", got, err)
	}
	if _, err := Field(root, "meminfo", "Mem"); err == nil {
		t.Error("Field matched a prefix of a name")
	}
}
