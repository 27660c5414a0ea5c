package cli

import (
	"context"
	"log/slog"
	"os"
	"time"

	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/fault/inject"
)

// followFaults returns a plan for this process if somebody may plan faults for it: WEIR_FAULTS names a file that is read as soon as it is there,
// and then deleted. So a process that has died does not do so again when it is started again.
func followFaults(ctx context.Context, logger *slog.Logger) *fault.Plan {
	path := os.Getenv("WEIR_FAULTS")
	if path == "" {
		return nil
	}
	plan := fault.New(inject.Process{Out: os.Stderr})
	go func() { // ends with ctx
		const pause = 10 * time.Millisecond
		for ; ctx.Err() == nil; time.Sleep(pause) {
			content, err := os.ReadFile(path)
			if err != nil {
				continue
			}
			if err = os.Remove(path); err == nil {
				err = plan.Add(string(content))
			}
			if err != nil {
				logger.Warn("cannot load the planned faults", "err", err)
			}
		}
	}()
	return plan
}
