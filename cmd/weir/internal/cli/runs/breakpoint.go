package runs

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/workflow"
)

const (
	// peerGracePeriod lets a launcher such as torchrun end its children.
	peerGracePeriod = 2 * time.Second
	// peerTailBytes is how much of the output of a failed rank is shown.
	peerTailBytes = 2000
)

// rewindTo finds the state from which a step reaches a breakpoint. It sets spec.Saved for a reproducible command, and
// completes at for a module or a custom loop.
func rewindTo(ctx context.Context, cmd *cobra.Command, remote remoteStep, spec *weirv1.TaskSpec, at *agent.Breakpoint) error {
	var config struct {
		Reproducible bool
		Replicas     uint32
	}
	if err := json.Unmarshal([]byte(spec.Config), &config); err != nil {
		return fmt.Errorf("read the settings of step %s: %w", remote.step, err)
	}
	switch {
	case config.Reproducible:
		earlier, err := remote.readSpec(ctx, at.Step)
		spec.Saved = earlier.GetSaved()
		return err
	case !workflow.TraitsOf(spec.Operator).Trains:
		return exitcode.Usagef("--at: Weir does not know the training steps of %s; run it with 'reproducible: true', or omit --at for a shell", remote.step)
	case at.Rank >= config.Replicas:
		return exitcode.Usagef("--rank: the last replica of %s is %d", remote.step, config.Replicas-1)
	}
	fork := &weirv1.ForkRequest{Run: remote.run, Step: remote.step, At: at.Step - 1, Inspect: true, Debug: true}
	replay, err := submitInspection(ctx, cmd, remote.client, fork)
	if err != nil {
		return err
	}
	in, err := awaitInspection(ctx, cmd, remote.client, replay)
	if err != nil {
		return err
	}
	at.Snapshot = cas.Ref{Digest: in.Snapshot, Bytes: in.SnapshotBytes}
	at.Replicas = config.Replicas
	return nil
}

// runToBreakpoint runs a step's command on the terminal, and its other ranks in the background until that command exits.
func runToBreakpoint(cmd *cobra.Command, step *agent.LocalStep, dir string, at *agent.Breakpoint) error {
	var peers sync.WaitGroup
	defer peers.Wait()
	ctx, stopPeers := context.WithCancel(context.WithoutCancel(cmd.Context())) // Ctrl-C belongs to the debugger.
	defer stopPeers()
	script := filepath.Join(dir, "bin", stepScript)
	for rank, environment := range step.Peers {
		peers.Go(func() {
			if err := runPeer(ctx, script, environment, filepath.Join(dir, fmt.Sprintf("rank-%d.log", rank))); err != nil {
				fmt.Fprintf(cmd.ErrOrStderr(), "rank %d failed: %v\n", rank, err)
			}
		})
	}
	process := exec.Command("/bin/sh", script)
	process.Env = step.Environment
	process.Stdin, process.Stdout, process.Stderr = cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()
	if err := runInForeground(process); err != nil || step.HasStopped() {
		return err
	}
	return fmt.Errorf("the script ended before rank %d reached training step %d", at.Rank, at.Step)
}

// runPeer runs a rank until ctx ends. If the rank fails earlier, the error has the end of its output.
func runPeer(ctx context.Context, script string, environment []string, logPath string) error {
	log, err := os.Create(logPath)
	if err != nil {
		return err
	}
	defer log.Close() // Only the rank writes to it.
	process := exec.CommandContext(ctx, "/bin/sh", script)
	process.Env = environment
	process.Stdout, process.Stderr = log, log
	process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // The terminal's signals must not reach it.
	process.Cancel = func() error { return syscall.Kill(-process.Process.Pid, syscall.SIGTERM) }
	process.WaitDelay = peerGracePeriod
	err = process.Run()
	if process.Process != nil {
		_ = syscall.Kill(-process.Process.Pid, syscall.SIGKILL) // Usually, the rank has left no children.
	}
	if err == nil || ctx.Err() != nil {
		return nil
	}
	content, _ := os.ReadFile(logPath) // The exit status is useful without the output.
	return fmt.Errorf("%w; %s ends with:\n%s", err, logPath, content[max(len(content)-peerTailBytes, 0):])
}
