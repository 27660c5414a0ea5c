package runs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/internal/security/login"
)

// stepScript is the name of the script that runs the step's command in a debug shell.
const stepScript = "run-step"

func newRunDebugCommand() *cobra.Command {
	var opts debugOptions
	cmd := &cobra.Command{
		Use:   "debug RUN STEP [--at N | -- COMMAND...]",
		Short: "Open a local shell or debugger with the code, inputs and environment of a step",
		Long: `Recreate the work directory of a step on this machine, and open a shell in it or run COMMAND.
It has the step's code, input files, value files, last checkpoint and environment variables,
and its Python environment is active. 'run-step' runs the step's command.

With --at, open pdb in your code instead, with the weights after training step N-1 and the batch
of step N. For a PyTorch module or a custom loop, a new run first replays the job up to there.
A script with 'reproducible: true' repeats the steps since its checkpoint on this machine, with
all its ranks; that replay is not verified.

Nothing that you do there changes the run. Secrets are never downloaded. The step's code runs
with your permissions, outside any sandbox. The exit code is that of the shell or COMMAND.`,
		Example: `  weir run debug 12 train
  weir run debug 12 train --at 4001
  weir run debug last train -- python3 -m pdb train.py
  weir run debug 12 train --dir train-12 -- run-step  # keep the files`,
		Args: func(cmd *cobra.Command, args []string) error {
			if dash := cmd.ArgsLenAtDash(); dash != 2 && (dash >= 0 || len(args) != 2) {
				return exitcode.Usagef("expected RUN and STEP; put a command after --, as in 'weir run debug 12 train -- ls'")
			}
			return opts.checkBreakpoint(cmd, args[2:])
		},
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.dir, "dir", "", "new `directory` for the files, which is kept (default: a temporary one that is deleted on exit)")
	cmd.Flags().Uint64Var(&opts.at.Step, "at", 0, "open the debugger just before training step `N`, counted from 1")
	cmd.Flags().Uint32Var(&opts.at.Rank, "rank", 0, "with --at, the `rank` or replica to debug")
	return cmd
}

type debugOptions struct {
	dir string
	at  agent.Breakpoint
}

func (opts *debugOptions) checkBreakpoint(cmd *cobra.Command, command []string) error {
	switch hasStep := cmd.Flags().Changed("at"); {
	case hasStep && opts.at.Step == 0:
		return exitcode.Usagef("--at: training steps count from 1")
	case hasStep && len(command) > 0:
		return exitcode.Usagef("--at runs the step's own code; omit the command after --")
	case !hasStep && cmd.Flags().Changed("rank"):
		return exitcode.Usagef("--rank applies only to the debugger; add --at")
	}
	return nil
}

func (opts *debugOptions) run(cmd *cobra.Command, args []string) error {
	dir, err := opts.createDirectory()
	if err != nil {
		return err
	}
	var at *agent.Breakpoint
	if opts.at.Step > 0 {
		at = &opts.at
	}
	var step *agent.LocalStep
	defer func() {
		if opts.dir == "" || step == nil {
			_ = os.RemoveAll(dir) // The exit code belongs to the command.
		}
	}()
	err = login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) (err error) {
		step, err = downloadStep(ctx, cmd, remoteStep{client: client, run: args[0], step: args[1]}, dir, at)
		return err
	})
	if err != nil {
		return err
	}
	defer step.Close()
	if err := opts.introduce(cmd.ErrOrStderr(), step, dir); err != nil {
		return err
	}
	if at != nil {
		return runToBreakpoint(cmd, step, dir, at)
	}
	command := args[2:]
	if len(command) == 0 {
		command = []string{cmp.Or(os.Getenv("SHELL"), "/bin/sh")}
		fmt.Fprintln(cmd.ErrOrStderr(), "starting a shell; type 'exit' to leave it")
	}
	// The shell looks the command up on the step's PATH.
	process := exec.Command("/bin/sh", append([]string{"-c", `PATH="$PATH:$1"; shift; exec "$@"`, "weir", filepath.Join(dir, "bin")}, command...)...)
	process.Dir, process.Env = step.Directory, step.Environment
	process.Stdin, process.Stdout, process.Stderr = cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()
	return runInForeground(process)
}

func (opts *debugOptions) createDirectory() (dir string, err error) {
	dir = opts.dir
	if dir == "" {
		dir, err = os.MkdirTemp("", "weir-debug-")
	} else if err = os.Mkdir(dir, 0o700); errors.Is(err, os.ErrExist) {
		err = exitcode.Usagef("%s already exists; choose another directory", dir)
	}
	if err != nil {
		return "", err
	}
	return filepath.Abs(dir)
}

// introduce describes the step, and writes the script that runs its command.
func (opts *debugOptions) introduce(w io.Writer, step *agent.LocalStep, dir string) error {
	lifetime := ""
	if opts.dir == "" {
		lifetime = "  (deleted on exit; --dir keeps it)"
	}
	fmt.Fprintf(w, "directory  %s%s\n", step.Directory, lifetime)
	if len(step.Command) == 0 {
		step.Notes = append(step.Notes, "the step has no command, because a worker runs its model; import the model's code to test it")
	} else {
		words := make([]string, len(step.Command))
		for i, word := range step.Command {
			words[i] = shell.Quote(word)
		}
		line, bin := strings.Join(words, " "), filepath.Join(dir, "bin")
		script := "#!/bin/sh\n"
		if opts.at.Step == 0 { // A reproducible script resumes only if it is the first to write a journal.
			script += "rm -f " + shell.Quote(dir) + "/journal/*.journal\n"
		}
		script += "cd " + shell.Quote(step.Directory) + " && exec " + line + ` "$@"` + "\n"
		if err := errors.Join(os.Mkdir(bin, 0o700), os.WriteFile(filepath.Join(bin, stepScript), []byte(script), 0o700)); err != nil {
			return err
		}
		if opts.at.Step == 0 {
			fmt.Fprintf(w, "command    %s\n           '%s' runs it\n", output.OneLine(line), stepScript)
		}
	}
	for _, note := range step.Notes {
		fmt.Fprintf(w, "note       %s\n", output.OneLine(note))
	}
	return nil
}

// runInForeground runs a process and returns its exit code as an error. The terminal sends Ctrl-C to the process itself,
// and a debugger continues after it, so only the other signals are forwarded.
func runInForeground(process *exec.Cmd) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := process.Start(); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = process.Process.Signal(syscall.SIGHUP) })() // Interactive shells ignore SIGTERM.
	err := process.Wait()
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return err
	}
	if status := exit.Sys().(syscall.WaitStatus); status.Signaled() {
		return exitcode.Silent(128 + int(status.Signal()))
	}
	return exitcode.Silent(exit.ExitCode())
}
