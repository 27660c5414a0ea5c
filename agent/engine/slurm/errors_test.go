package slurm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/weir-ml/weir/agent/engine"
)

type runFunc = func(ctx context.Context, input, name string, arguments ...string) (string, error)

func engineWith(run runFunc) *Engine {
	return &Engine{
		cfg: Config{Node: "hpc", Program: "/opt/weir", Logger: slog.New(slog.DiscardHandler)},
		run: run, removed: make(map[string]map[string]bool), keys: make(map[string][]byte), refresh: make(chan struct{}),
	}
}

func TestOnlyJobCountLimitsAreRetried(t *testing.T) {
	const policy = policyViolation + " (job submit limit, user's size and/or time limits)"
	for _, test := range []struct {
		detail, summary string
		permanent       bool
	}{
		{"QOSMaxWallDurationPerJobLimit", policy, true},
		{"AssocMaxCpuPerJobLimit", policy, true},
		{"QOSMinGRES", policy, true},
		{"QOSMaxCpuPerUserLimit", policy, true}, // At submission it means that this job alone exceeds the limit.
		{"QOSMaxSubmitJobPerUserLimit", policy, false},
		{"QOSGrpSubmitJobsLimit", policy, false},
		{"AssocMaxSubmitJobLimit", policy, false},
		{"AssocGrpSubmitJobsLimit", policy, false},
		{"MaxSubmitJobsPerAccount", policy, false},
		{"Slurm job queue full, sleeping and retrying", "Unable to create job record, try again", false},
		{"scratch is temporarily read-only", "Invalid qos specification", true},
	} {
		stderr := "sbatch: error: " + test.detail + "\nsbatch: error: Batch job submission failed: " + test.summary + "\n"
		e := engineWith(func(_ context.Context, _, name string, _ ...string) (string, error) {
			if name != "sbatch" {
				return "", nil
			}
			return "", fmt.Errorf("sbatch: %s", summarizeStderr(stderr, errors.New("exit status 1")))
		})
		err := e.Submit(t.Context(), gangOf("R/train/1/worker/0/1"))
		if err == nil || errors.Is(err, engine.ErrRefused) != test.permanent || !strings.Contains(err.Error(), test.detail) {
			t.Errorf("%s: got %v, want an error that names it, permanent: %v", test.detail, err, test.permanent)
		}
	}
}

func TestJobThatCanNeverStartIsExplained(t *testing.T) {
	if got := waitReason(job{id: "7", reason: "QOSMaxWallDurationPerJobLimit"}); !strings.Contains(got, "cannot start") {
		t.Errorf("got %q", got)
	}
}
