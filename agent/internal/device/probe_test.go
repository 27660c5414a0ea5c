package device

import (
	"os"
	"path/filepath"
	"testing"
)

// The interpreter is a shell script. The end-to-end tests run the real probe.
func TestProbeBlamesAGPUOnlyWithEvidence(t *testing.T) {
	for _, test := range []struct {
		script, fault string
		inconclusive  bool
	}{
		{script: `test "$CUDA_VISIBLE_DEVICES" = 5`},
		{script: "exit 3", fault: "a matrix product is wrong"},
		{script: "echo CUDA error: unspecified launch failure >&2; exit 1", fault: "unspecified launch failure"},
		{script: "echo No module named torch >&2; exit 1", inconclusive: true},
		{script: "echo CUDA error: the devices are busy or unavailable >&2; exit 1", inconclusive: true},
		{script: "echo CUDA out of memory >&2; exit 1", inconclusive: true},
	} {
		interpreter := filepath.Join(t.TempDir(), "python3")
		if err := os.WriteFile(interpreter, []byte("#!/bin/sh\n"+test.script), 0o700); err != nil {
			t.Fatal(err)
		}
		fault, err := Probe(t.Context(), Device{Kind: KindGPU, ID: "5"}, []string{"WEIR_PYTHON=" + interpreter, "CUDA_VISIBLE_DEVICES=4,5"})
		if fault != test.fault || (err != nil) != test.inconclusive {
			t.Errorf("%+v: got %q, %v", test, fault, err)
		}
	}
}
