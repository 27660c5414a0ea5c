package slurm

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/agent/engine"
)

// Submit submits one job for all tasks of a gang, unless they can replace tasks of a running job.
func (e *Engine) Submit(ctx context.Context, gang engine.Gang) error {
	jobs, err := e.listJobs(ctx)
	if err != nil {
		return err
	}
	known := make(map[string]bool)
	for _, j := range jobs {
		for _, id := range j.tasks {
			known[id] = true
		}
	}
	// An earlier attempt may have succeeded although its response was lost.
	tasks := slices.DeleteFunc(slices.Clone(gang.Tasks), func(task engine.Task) bool { return known[task.Spec.GetTaskId()] })
	if len(tasks) > 0 && e.cfg.Store != nil {
		if tasks, err = e.replaceInJob(ctx, jobs, tasks); err != nil {
			return err
		}
	}
	if len(tasks) == 0 {
		e.triggerPoll() // Watch may be idle and not have seen the job.
		return nil
	}
	ids, sizes := make([]string, len(tasks)), make([]size, len(tasks))
	for i, task := range tasks {
		ids[i], sizes[i] = task.Spec.GetTaskId(), sizeOf(task.Spec.GetResources())
	}
	e.mu.Lock()
	units, unitSize := pack(sizes, e.machine)
	e.mu.Unlock()
	orders := make([][][]byte, len(units))
	for i, unit := range units {
		for _, task := range unit {
			orders[i] = append(orders[i], tasks[task].Order)
		}
	}
	script, err := e.script(orders, unitSize)
	if err != nil {
		return err
	}
	output, err := e.run(ctx, script, "sbatch", e.sbatchArguments(gang.Name, formatComment(e.cfg.Node, ids), len(units), unitSize)...)
	if err != nil {
		if isTransient(err.Error()) {
			return err
		}
		return fmt.Errorf("was %w by Slurm: %s", engine.ErrRefused, strings.TrimPrefix(err.Error(), "sbatch: "))
	}
	id, _, _ := strings.Cut(strings.TrimSpace(output), ";") // a cluster name may follow
	e.cfg.Logger.Info("submitted to Slurm", "job", id, "name", gang.Name, "tasks", len(ids), "units", len(units))
	e.triggerPoll()
	return nil
}

// sbatchArguments returns the arguments of sbatch for a job with the given units.
func (e *Engine) sbatchArguments(name, comment string, units int, unitSize size) []string {
	arguments := []string{
		"--parsable", "--job-name=" + name, "--comment=" + comment,
		fmt.Sprintf("--ntasks=%d", units), fmt.Sprintf("--cpus-per-task=%d", unitSize.cpus()),
		"--no-requeue", // the leader restarts lost tasks under new ids
		"--output=/dev/null", "--chdir=/", "--export=ALL",
	}
	if unitSize.mebibytes > 0 {
		arguments = append(arguments, fmt.Sprintf("--mem-per-cpu=%dM", memoryPerCPU(unitSize)))
	}
	if unitSize.gpus > 0 {
		arguments = append(arguments, fmt.Sprintf("--gpus-per-task=%d", unitSize.gpus))
	}
	for _, option := range []struct{ name, value string }{{"partition", e.cfg.Partition}, {"account", e.cfg.Account}, {"qos", e.cfg.QOS}} {
		if option.value != "" {
			arguments = append(arguments, "--"+option.name+"="+option.value)
		}
	}
	return append(arguments, e.cfg.Options...)
}

// memoryPerCPU returns a unit's memory per CPU in MiB. Slurm has no option for memory per task.
func memoryPerCPU(unitSize size) uint64 {
	cpus := unitSize.cpus()
	return (unitSize.mebibytes + runnerMebibytes + cpus - 1) / cpus
}

// script returns the batch script, which starts one step with all units. Each unit reads all orders and runs its own. A
// unit fails only if it cannot report the status of its tasks, and then the whole gang is killed and restarted.
func (e *Engine) script(orders [][][]byte, each size) (string, error) {
	packed, err := engine.Pack(orders)
	if err != nil {
		return "", err
	}
	step := fmt.Sprintf("srun --kill-on-bad-exit=1 --wait=0 --input=all --cpus-per-task=%d", each.cpus())
	if each.gpus > 0 {
		step += fmt.Sprintf(" --gpus-per-task=%d", each.gpus)
	}
	run, key := `exec "$0" task run --part "$SLURM_PROCID"`, ""
	if e.cfg.Store != nil {
		run += ` --letters "$WEIR_LETTERS"`
		key = "export WEIR_LETTERS=" + mailboxName(e.cfg.Node, "") + `"$SLURM_JOB_ID" ` + keyPrefix + hex.EncodeToString(engine.NewMessageKey()) + "\n"
	}
	const end = "ORDERS"
	return fmt.Sprintf(`#!/bin/sh
# Tasks of a Weir cluster. All that follows is for them alone.
%s%s sh -c '%s' %s <<'%s'
%s
%s
`, key, step, run, quote(e.cfg.Program), end, packed, end), nil
}

// quote quotes a word for the shell.
func quote(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }
