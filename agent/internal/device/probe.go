package device

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/internal/host/gpuerror"
)

//go:embed probe.py
var probeScript string

const (
	probeTimeout = 2 * time.Minute
	// exitWrongResult is the exit code of probe.py for a wrong product.
	exitWrongResult = 3
)

// Probe tests a GPU with the agent's environment, and returns its fault, or "" if it found none. It queries the driver, and
// then computes with the PyTorch of the node's interpreter. An error means that the probe is inconclusive, for example because
// PyTorch is missing or the machine is too busy.
func Probe(ctx context.Context, gpu Device, environment []string) (fault string, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	environment = Allocation{managed: true, Devices: []Device{gpu}}.Environment(slices.Clone(environment), nil)

	// nvidia-smi cannot select a MIG instance, and may number GPUs differently from CUDA.
	if !gpu.AMD && (gpu.IsBusIndex || strings.HasPrefix(gpu.ID, "GPU-")) {
		output, _ := runProbe(ctx, environment, "nvidia-smi", "-q", "-i", gpu.ID) // The program is optional.
		if fault := gpuerror.FindConclusive(output); fault != "" {
			return fault, nil
		}
	}

	interpreter := cmp.Or(taskenv.Lookup(environment, "WEIR_PYTHON"), "python3")
	output, err := runProbe(ctx, environment, interpreter, "-c", probeScript)
	if err == nil {
		return "", nil
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == exitWrongResult {
		return "a matrix product is wrong", nil
	}
	if fault := gpuerror.FindConclusive(output); fault != "" {
		return fault, nil
	}
	return "", fmt.Errorf("%s: %w: %s", interpreter, err, strings.TrimSpace(output))
}

// runProbe returns the output of a program. When ctx ends, it kills the program without waiting for it, because a process
// that is blocked in the driver may never exit.
func runProbe(ctx context.Context, environment []string, program string, arguments ...string) (string, error) {
	command := exec.CommandContext(ctx, program, arguments...)
	command.Env = environment
	command.Dir = "/" // Python imports from its working directory, to which no run may be able to write.
	var output []byte
	done := make(chan error, 1)
	go func() {
		var err error
		output, err = command.CombinedOutput()
		done <- err
	}()
	select {
	case err := <-done:
		return string(output), err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}
