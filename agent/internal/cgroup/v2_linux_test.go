package cgroup

import (
	"os"
	"path/filepath"
	"testing"
)

// Whether the kernel has the file is decided at boot, so a plain directory stands in for the group.
func TestSwapIsDisabledOnlyWhereTheKernelHasIt(t *testing.T) {
	g, limited := groupV2{dir: t.TempDir()}, limits{memoryBytes: 1 << 30}
	file := filepath.Join(g.dir, "memory.swap.max")
	if resourcesV2(limited).Memory.Swap != nil {
		t.Error("the library is asked to write the file unconditionally")
	}
	if err := g.disableSwap(limited); err != nil {
		t.Errorf("without the file: %v", err)
	}
	if err := os.WriteFile(file, []byte("max"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := g.disableSwap(limited)
	if content, _ := os.ReadFile(file); err != nil || string(content) != "0" {
		t.Errorf("the file has %q: %v", content, err)
	}
}
