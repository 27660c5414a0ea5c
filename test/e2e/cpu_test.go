package e2e

import (
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/kernel"
	"github.com/weir-ml/weir/internal/test/soak"
)

// TestCPUDoesNotChangeResult trains with different instruction sets, each on a separate cluster.
func TestCPUDoesNotChangeResult(t *testing.T) {
	t.Parallel()
	want := referenceResult(t)
	table := newTrainingTable(t, "CPU\tKERNELS")
	table.add("native\t"+kernel.ISA(), want, 0)
	tests := []struct {
		name string
		// level is the GOAMD64 of the build.
		level string
		// setting is an environment variable of all processes.
		setting string
		// kernels is the class that the workers must report; empty means the best available one.
		kernels string
	}{
		{"GOAMD64=v1 without FMA", "v1", "GODEBUG=cpu.fma=off", "portable"},
		{"WEIR_CPU=avx512", "v1", "WEIR_CPU=avx512", "avx512"},
		{"WEIR_CPU=avx2", "v1", "WEIR_CPU=avx2", "avx2"},
		{"WEIR_CPU=neon", "v1", "WEIR_CPU=neon", "neon"},
		{"WEIR_CPU=portable", "v1", "WEIR_CPU=portable", "portable"},
		{"GOAMD64=v3", "v3", "", ""},
	}
	for _, test := range tests {
		if test.kernels == "neon" && runtime.GOARCH != "arm64" {
			continue // 'make test-arm64' covers it. A skip would keep the soak job from ever passing.
		}
		t.Run(test.name, func(t *testing.T) {
			kernels := test.kernels
			if kernels == "" {
				kernels = kernel.ISA()
			}
			if !supportsKernels(t, kernels) {
				t.Skipf("SKIPPED: this CPU has no %s", kernels)
			}
			if strings.HasPrefix(test.name, "GOAMD64") && runtime.GOARCH != "amd64" {
				t.Skipf("SKIPPED: GOAMD64 does not apply to %s", runtime.GOARCH)
			}
			binary := weirBinary(t)
			if test.level != "v1" {
				soak.Only(t) // The build recompiles all packages.
				binary = buildWeir(t, test.level)
			}
			if err := exec.Command(binary, "version").Run(); err != nil {
				t.Skipf("SKIPPED: this CPU cannot run a build for %s: %v", test.level, err)
			}
			c := startCluster(t, binary, filepath.Join(t.TempDir(), "cluster"), test.setting)
			defer c.close(t)
			got, restarts := train(t, c)
			table.add(test.name+"\t"+kernels, got, restarts)
			if got != want {
				t.Errorf("%+v, want %+v", got, want)
			}
			if nodes := c.weir(t, "node", "ls", "-o", "json").stdout; !strings.Contains(nodes, `"cpu_class": "`+kernels+`"`) {
				t.Errorf("the node does not use the %s kernels:\n%s", kernels, nodes)
			}
		})
	}
}

// supportsKernels reports whether this machine can run kernels of a class.
func supportsKernels(t *testing.T, class string) bool {
	t.Helper()
	before := kernel.ISA()
	if kernel.SetISA(class) != nil {
		return false
	}
	if err := kernel.SetISA(before); err != nil {
		t.Fatal(err)
	}
	return true
}
