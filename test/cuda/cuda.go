// Package cuda provides a stand-in for NVIDIA GPUs, on which tests run Weir's CUDA branches with PyTorch's CPU build.
//
// A Python process finds one device for each entry of its CUDA_VISIBLE_DEVICES. Tensors on these devices have their own
// storage and random generator, mixing devices raises an error, and torch.cuda.counters() reports the bytes transferred.
// FAKE_GPU sets the name of the devices, and FAKE_GPU_BYTES the capacity that they report. By default, one process
// takes more than half of it.
//
// The stand-in has no CUDA kernels, streams, cuDNN, NCCL or LSTM cells, and never runs out of memory. The devices of a
// process share one generator and one set of counters.
package cuda

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/inputs"
	"github.com/weir-ml/weir/test/python"
)

// Environment returns the variables that give the stand-in to an agent with --gpus, or to a Python process with
// CUDA_VISIBLE_DEVICES. The first call on a machine compiles it, which needs g++. The rules of python.With apply.
func Environment(t testing.TB) []string {
	t.Helper()
	interpreter := python.With(t, "torch")
	source := filepath.Join(inputs.Root(t), "test", "cuda")
	inputs.Declare(t, source)

	var problems strings.Builder
	build := exec.CommandContext(t.Context(), interpreter, filepath.Join(source, "build.py"))
	build.Stderr = &problems
	dir, err := build.Output()
	if err != nil {
		t.Fatalf("build the stand-in for CUDA: %v\n%s", err, &problems)
	}
	return []string{"WEIR_PYTHON=" + interpreter, "PYTHONPATH=" + strings.TrimSpace(string(dir))}
}
