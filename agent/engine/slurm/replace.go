package slurm

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/agent/engine"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// A job keeps its machines while any of its tasks runs, so replacements reuse the slots of lost tasks instead of
// queueing (EN3).

// keyPrefix precedes the message key in a job's script, from which the next agent can recover the key. The key stays
// private, because Slurm shows the script only to its owner.
const keyPrefix = "WEIR_LETTERS_KEY="

// mailboxName returns the name under which a job's messages are stored.
func mailboxName(node, job string) string { return node + "-" + job }

// messagesOf returns the message channel of a running job, or nil if it has none.
func (e *Engine) messagesOf(ctx context.Context, j job) *engine.Messages {
	if e.cfg.Store == nil {
		return nil
	}
	e.mu.Lock()
	key := e.keys[j.id]
	e.mu.Unlock()
	if key == nil {
		script, err := e.run(ctx, "", "scontrol", "write", "batch_script", j.id, "-")
		if err != nil {
			e.cfg.Logger.Warn("cannot read the batch script; replacement tasks will be submitted as new jobs", "job", j.id, "error", err)
			return nil
		}
		key = keyOf(script)
		if key == nil {
			return nil
		}
		e.mu.Lock()
		e.keys[j.id] = key
		e.mu.Unlock()
	}
	messages, err := engine.OpenMessages(e.cfg.Store, mailboxName(e.cfg.Node, j.id), key)
	if err != nil {
		return nil // the script has been modified
	}
	return messages
}

// keyOf extracts the message key from a job's script.
func keyOf(script string) []byte {
	_, rest, _ := strings.Cut(script, keyPrefix)
	word, _, _ := strings.Cut(rest, "\n")
	key, err := hex.DecodeString(strings.TrimSpace(word))
	if err != nil || len(key) == 0 {
		return nil
	}
	return key
}

// predecessor returns the id of the task's previous incarnation, or "".
func predecessor(taskID string) string {
	slash := strings.LastIndexByte(taskID, '/')
	incarnation, err := strconv.Atoi(taskID[slash+1:])
	if err != nil || incarnation < 2 {
		return ""
	}
	return fmt.Sprintf("%s/%d", taskID[:max(slash, 0)], incarnation-1)
}

// replaceInJob assigns tasks to the slots of their predecessors, if one running job has all of those. It returns the
// tasks that still need a job.
func (e *Engine) replaceInJob(ctx context.Context, jobs []job, tasks []engine.Task) (remaining []engine.Task, err error) {
	byPredecessor := make(map[string]engine.Task) // by the id of the predecessor
	for _, task := range tasks {
		byPredecessor[predecessor(task.Spec.GetTaskId())] = task
	}
	index := slices.IndexFunc(jobs, func(j job) bool {
		found := 0
		for _, id := range j.tasks {
			if _, ok := byPredecessor[id]; ok {
				found++
			}
		}
		return j.state == "RUNNING" && found == len(tasks)
	})
	if index < 0 {
		return tasks, nil
	}
	j := jobs[index]
	messages := e.messagesOf(ctx, j)
	if messages == nil {
		return tasks, nil
	}
	// The comment must list the new tasks before any of them starts.
	if err := e.updateComment(ctx, &j, byPredecessor); err != nil {
		return nil, err
	}
	reverted := make(map[string]engine.Task)
	for id, task := range byPredecessor {
		ok, writeErr := messages.Replace(ctx, id, task.Order)
		if !ok {
			remaining = append(remaining, task)
			err = errors.Join(err, writeErr)
			// The job's comment must list the predecessor again, for which its id is enough.
			reverted[task.Spec.GetTaskId()] = engine.Task{Spec: &weirv1.TaskSpec{TaskId: id}}
		}
	}
	if len(reverted) > 0 {
		err = errors.Join(err, e.updateComment(ctx, &j, reverted))
	}
	e.cfg.Logger.Info("replacement tasks reuse the existing Slurm job", "job", j.id, "tasks", len(tasks)-len(remaining))
	e.triggerPoll()
	return remaining, err
}

// updateComment replaces task ids in a job's comment. replacements maps each old id to its replacement.
func (e *Engine) updateComment(ctx context.Context, j *job, replacements map[string]engine.Task) error {
	tasks := slices.Clone(j.tasks)
	for i, id := range tasks {
		if replacement, ok := replacements[id]; ok {
			tasks[i] = replacement.Spec.GetTaskId()
		}
	}
	if _, err := e.run(ctx, "", "scontrol", "update", "JobId="+j.id, "Comment="+formatComment(e.cfg.Node, tasks)); err != nil {
		return err
	}
	j.tasks = tasks
	return nil
}
