package daemon

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/agent"
	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/agent/engine/kubernetes"
	"github.com/weir-ml/weir/cmd/weir/internal/bootstrap"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/internal/host/exitcode"
)

// NewEngineTaskCommand returns the hidden command 'weir task', which engines run in Slurm jobs and Kubernetes pods.
func NewEngineTaskCommand() *cobra.Command {
	var opts engineTaskOptions
	run := &cobra.Command{
		Use:   "run",
		Short: "Supervise tasks without an agent and write their status to the blob store",
		Args:  cobra.NoArgs,
		RunE:  opts.run,
	}
	flags := run.Flags()
	flags.StringVar(&opts.file, "order", "-", "file with the task specifications; - reads stdin")
	flags.IntVar(&opts.part, "part", 0, "which part of the task file to run on this machine, starting at 0")
	flags.StringVar(&opts.messageJob, "letters", "", "job to poll for replacement tasks, using the key in "+messageKeyVariable)
	flags.StringVar(&opts.cfg.Host, "host", "", "address at which other machines reach the tasks (default: the local address used to reach the coordinators)")
	flags.StringVar(&opts.cfg.Directory, "dir", "", "empty work directory for the tasks (default: a temporary directory)")
	flags.StringVar(&opts.cfg.Cache, "cache", "", "cache directory shared by the tasks on this machine (default: a per-user temporary directory)")
	task := cmdline.NewGroup("task", "Run tasks that Kubernetes or Slurm has scheduled on this machine", run, newInstallCommand(), newProxyCommand())
	task.Hidden = true
	return task
}

type engineTaskOptions struct {
	file, messageJob string
	part             int
	cfg              agent.Allocation
}

func (opts *engineTaskOptions) run(cmd *cobra.Command, _ []string) error {
	orders, parts, err := readOrders(cmd.InOrStdin(), opts.file, opts.part)
	if err != nil {
		return err
	}
	settings := orders[0].Settings
	if opts.cfg.Logger, err = newTaskLogger(cmd, settings); err != nil {
		return err
	}
	if err := setEnvironment(settings.Environment); err != nil {
		return err
	}
	if pod := os.Getenv(kubernetes.LivenessVariable); pod != "" {
		defer serveLiveness(pod, opts.cfg.Logger)()
	}
	store, err := openTaskStore(cmd.Context(), settings.Storage, settings.ClusterID, opts.cfg.Logger)
	if err != nil {
		return err
	}
	defer store.Close()
	if opts.messageJob != "" {
		key, err := hex.DecodeString(os.Getenv(messageKeyVariable))
		if err != nil {
			return exitcode.Usagef("%s: %w", messageKeyVariable, err)
		}
		if opts.cfg.Messages, err = engine.OpenMessages(store, opts.messageJob, key); err != nil {
			return err
		}
	}
	if opts.cfg.Host == "" {
		if opts.cfg.Host, err = bootstrap.HostToward(settings.Coordinators); err != nil {
			return err
		}
	}
	opts.cfg.Cache = cmp.Or(opts.cfg.Cache, filepath.Join(os.TempDir(), fmt.Sprintf("weir-%d", os.Getuid())))
	opts.cfg.Environment, opts.cfg.Version = os.Environ(), cmdline.CurrentVersion().Version
	lostExit, err := agent.RunOrders(cmd.Context(), orders, store, opts.cfg)
	if err != nil {
		agent.RejectOrders(orders, store, err, opts.cfg.Logger)
		return err
	}
	if lostExit != nil && parts == 1 { // The cluster already has the reason. With several parts, a nonzero exit could make the engine kill the others.
		return exitcode.Silent(max(int(lostExit.GetCode()), exitcode.Failed))
	}
	return nil
}

// serveLiveness responds to the probes of a Kubernetes engine until stop is called.
func serveLiveness(pod string, logger *slog.Logger) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := kubernetes.ServeLiveness(ctx, pod); err != nil { // With hostNetwork, another pod may have the port.
			logger.Warn("cannot listen for liveness probes; the task is replaced if Kubernetes reports its node as unreachable", "error", err)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// newTaskLogger returns a logger with the level and format of the agent's settings.
func newTaskLogger(cmd *cobra.Command, settings agent.Settings) (*slog.Logger, error) {
	_ = cmd.Flags().Set("log-level", settings.LogLevel) // Both flags are inherited from the root, and the agent has validated the values.
	_ = cmd.Flags().Set("log-format", settings.LogFormat)
	return cmdline.NewLogger(cmd)
}

// setEnvironment sets variables, given as NAME=VALUE, in this process.
func setEnvironment(variables []string) error {
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		if err := os.Setenv(name, value); err != nil {
			return err
		}
	}
	return nil
}

// newInstallCommand returns the command that copies this binary into a pod whose image lacks it.
func newInstallCommand() *cobra.Command {
	return &cobra.Command{
		Use: "install PATH", Short: "Copy the weir binary to a path", Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			program, err := os.Open("/proc/self/exe")
			if err != nil {
				return err
			}
			defer program.Close() // read-only
			dst, err := os.OpenFile(args[0], os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o755)
			if err != nil {
				return err
			}
			_, err = io.Copy(dst, program)
			return errors.Join(err, dst.Close())
		},
	}
}

// messageKeyVariable is the environment variable that holds the key for a job's messages from its agent.
const messageKeyVariable = "WEIR_LETTERS_KEY"

// readOrders returns the task orders in one part of a file, and the number of parts.
func readOrders(input io.Reader, file string, part int) (orders []agent.Order, parts int, err error) {
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return nil, 0, err
		}
		defer f.Close() // read-only
		input = f
	}
	unpacked, err := engine.Unpack(input)
	if err != nil {
		return nil, 0, err
	}
	all, err := agent.ReadOrders(unpacked)
	if err != nil {
		return nil, 0, err
	}
	if part < 0 || part >= len(all) || len(all[part]) == 0 {
		return nil, 0, exitcode.Usagef("--part: part %d is out of range or has no tasks (the file has %d parts)", part, len(all))
	}
	return all[part], len(all), nil
}
