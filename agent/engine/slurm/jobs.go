package slurm

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-ml/weir/agent/engine"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait/backoff"
)

// job is one line of squeue's output.
type job struct {
	id, state, reason, machines string
	tasks                       []string
}

// hasEnded reports whether the job is in a terminal state.
func (j job) hasEnded() bool {
	switch j.state {
	case "PENDING", "RUNNING", "SUSPENDED", "COMPLETING", "CONFIGURING", "RESIZING", "SIGNALING",
		"STAGE_OUT", "STOPPED", "REQUEUED", "REQUEUE_HOLD", "REQUEUE_FED", "SPECIAL_EXIT", "RESV_DEL_HOLD":
		return false
	}
	return true
}

// listFormat selects the id, state, reason, node list and comment.
const listFormat = "%i|%T|%r|%N|%k"

// listJobs returns this node's jobs. Slurm lists finished jobs for a few minutes, usually five.
func (e *Engine) listJobs(ctx context.Context) ([]job, error) {
	output, err := e.run(ctx, "", "squeue", "--noheader", "--states=all", "--user="+strconv.Itoa(os.Getuid()), "--format="+listFormat)
	if err != nil {
		return nil, err
	}
	return parseJobs(output, e.cfg.Node), nil
}

func parseJobs(output, node string) (jobs []job) {
	for line := range strings.Lines(output) {
		fields := strings.SplitN(strings.TrimSpace(line), "|", 5)
		if len(fields) != 5 {
			continue
		}
		if owner, tasks := parseComment(fields[4]); owner == node && len(tasks) > 0 {
			jobs = append(jobs, job{id: fields[0], state: fields[1], reason: fields[2], machines: fields[3], tasks: tasks})
		}
	}
	return jobs
}

// commentPrefix starts a job's comment, which lists its node and tasks: "weir NODE RUN/STEP/ATTEMPT ps.1:0-1
// worker.1:0-3,5", where 1 is the incarnation.
const commentPrefix = "weir"

func formatComment(node string, taskIDs []string) string {
	type group struct {
		name  string
		index int
	}
	gang := ""
	var groups []group
	for _, id := range taskIDs {
		parts := strings.Split(id, "/") // run, step, attempt, role, index, incarnation
		index, err := strconv.Atoi(parts[max(0, len(parts)-2)])
		if len(parts) != 6 || err != nil {
			continue // the leader never generates such an id
		}
		gang = strings.Join(parts[:3], "/")
		groups = append(groups, group{parts[3] + "." + parts[5], index})
	}
	slices.SortFunc(groups, func(a, b group) int { return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.index, b.index)) })
	words := []string{commentPrefix, node, gang}
	for i := 0; i < len(groups); {
		var ranges []string
		name := groups[i].name
		for i < len(groups) && groups[i].name == name {
			first := groups[i].index
			last := first
			for i++; i < len(groups) && groups[i].name == name && groups[i].index == last+1; i++ {
				last++
			}
			text := strconv.Itoa(first)
			if last > first {
				ranges = append(ranges, text+"-"+strconv.Itoa(last))
			} else {
				ranges = append(ranges, text)
			}
		}
		words = append(words, name+":"+strings.Join(ranges, ","))
	}
	return strings.Join(words, " ")
}

// maxTasks bounds the tasks in a parsed comment, since users can write comments too.
const maxTasks = 1 << 16

func parseComment(text string) (node string, taskIDs []string) {
	words := strings.Fields(text)
	if len(words) < 4 || words[0] != commentPrefix {
		return "", nil
	}
	for _, word := range words[3:] {
		name, ranges, _ := strings.Cut(word, ":")
		role, incarnation, ok := strings.Cut(name, ".")
		if !ok {
			return "", nil
		}
		for part := range strings.SplitSeq(ranges, ",") {
			from, to, isRange := strings.Cut(part, "-")
			first, err := strconv.Atoi(from)
			last := first
			if isRange && err == nil {
				last, err = strconv.Atoi(to)
			}
			if err != nil || first < 0 || last-first >= maxTasks-len(taskIDs) {
				return "", nil
			}
			for index := first; index <= last; index++ {
				taskIDs = append(taskIDs, fmt.Sprintf("%s/%s/%d/%s", words[2], role, index, incarnation))
			}
		}
	}
	return words[1], taskIDs
}

// watchInterval is the time between polls of the job list; a controller may serve thousands of users. After a slow
// poll, the delay is watchFactor times the poll's duration.
const (
	watchInterval = 2 * time.Second
	watchFactor   = 20
	// maxIdleInterval bounds the polling interval, which doubles while no job is pending or running. A submission
	// resets it.
	maxIdleInterval = 10 * time.Minute
)

// Watch implements engine.Engine by polling squeue.
func (e *Engine) Watch(ctx context.Context, update func([]engine.TaskInfo)) error {
	exits := make(map[string]*weirv1.Exit) // exits of finished jobs, by job id
	interval := backoff.Exponential{Initial: watchInterval, Max: maxIdleInterval}
	for idlePolls := 0; ; {
		e.mu.Lock()
		refresh := e.refresh
		e.mu.Unlock()
		start := time.Now()
		jobs, err := e.listJobs(ctx)
		if err != nil {
			return err
		}
		known := make(map[string]bool, len(jobs))
		var all []engine.TaskInfo
		for _, j := range jobs {
			known[j.id] = true
			if j.hasEnded() && exits[j.id] == nil {
				exits[j.id] = e.exitOf(ctx, j)
				if e.cfg.Store != nil {
					if err := engine.DeleteMessages(ctx, e.cfg.Store, mailboxName(e.cfg.Node, j.id)); err != nil {
						e.cfg.Logger.Debug("cannot delete the messages of a finished job", "job", j.id, "error", err)
					}
				}
			}
			all = append(all, taskInfos(j, exits[j.id])...)
		}
		maps.DeleteFunc(exits, func(id string, _ *weirv1.Exit) bool { return !known[id] })
		e.prune(known)
		update(all)
		idlePolls++
		if slices.ContainsFunc(jobs, func(j job) bool { return !j.hasEnded() }) {
			idlePolls = 0
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-refresh:
			idlePolls = 0
		case <-time.After(max(interval.Delay(1+idlePolls), watchFactor*time.Since(start))):
		}
	}
}

// prune drops the state of the jobs that Slurm no longer lists.
func (e *Engine) prune(known map[string]bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.removed, func(id string, _ map[string]bool) bool { return !known[id] })
	maps.DeleteFunc(e.keys, func(id string, _ []byte) bool { return !known[id] })
}

// taskInfos returns the state of each task of a job, which is the state of the job.
func taskInfos(j job, exit *weirv1.Exit) []engine.TaskInfo {
	seen := engine.TaskInfo{Machine: j.machines}
	switch {
	case j.hasEnded():
		seen.State, seen.Exit, seen.Reason = engine.Gone, exit, exit.GetMessage()
	case j.machines == "":
		seen.State, seen.Reason = engine.Waiting, waitReason(j)
	default:
		seen.State = engine.Running
	}
	all := make([]engine.TaskInfo, len(j.tasks))
	for i, id := range j.tasks {
		all[i] = seen
		all[i].TaskID = id
	}
	return all
}
