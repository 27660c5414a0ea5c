package cli

import (
	"errors"

	"github.com/spf13/pflag"

	"github.com/weir-ml/weir/agent"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow"
)

func registerLimitFlags(flags *pflag.FlagSet, cfg *agent.Config) {
	cfg.LogLimitBytes = agent.DefaultLogLimitBytes
	flags.Var((*logLimitFlag)(&cfg.LogLimitBytes), "log-limit", "maximum stored size of a task's log; longer logs keep only their head and tail; 0 for no limit")
	flags.DurationVar(&cfg.EvictAfter, "evict-after", agent.DefaultEvictAfter,
		"if the --dir disk stays full for this long, evict the task that uses the most scratch space; 0 disables eviction")
}

// logLimitFlag is a size in bytes.
type logLimitFlag int64

func (f *logLimitFlag) Type() string { return "size" }

func (f *logLimitFlag) String() string { return humanize.Bytes(uint64(*f)) }

func (f *logLimitFlag) Set(text string) error {
	bytes, ok := workflow.ParseSize(text)
	if !ok || bytes != 0 && bytes < agent.MinLogLimitBytes {
		return errors.New("must be a size of at least 1MiB, such as 256MiB, or 0 for no limit")
	}
	*f = logLimitFlag(bytes)
	return nil
}
