package worker

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
)

// The outputs of the lead worker end the job and stop all scripts. The code after a script's last loop may write files or
// fail, so the lead worker first waits until the other workers have recorded the exits of their scripts in the store.

// finish sends the final version to the scripts of the given replicas and waits for them to exit.
func (s *scriptPool) finish(replicas []*replica, version uint64, parameters []float32) error {
	for _, r := range replicas {
		p, err := s.scriptFor(r.index)
		if err != nil {
			return err
		}
		if p.done {
			continue
		}
		if err := s.respond(p, r, scriptResponse{Version: version}, parameters); err != nil {
			return err
		}
		p.done = true
	}
	for _, r := range replicas {
		p, err := s.scriptFor(r.index)
		if err != nil {
			return err
		}
		if s.stop > 0 && s.receive(p) == nil { // The script would wait forever for a response.
			return Permanent(fmt.Errorf("%s continued after step %d, where successive halving pauses it; "+
				"end the loop at the 'stop' field of the responses (see docs/reference/plugins.md)", p.title(), s.stop))
		}
		select {
		case <-p.process.Exited():
		case <-s.ctx.Done():
			return context.Cause(s.ctx)
		}
		if !s.hasFinished(p) {
			return s.scriptError(p, errors.New("the script failed"))
		}
	}
	return nil
}

// exitPrefix, followed by the index of a replica, is the key of the record that its script has finished.
func (j *scriptJob) exitPrefix() string {
	return fmt.Sprintf("%s/exits/%d-%d/", j.scripts.key, j.assignment.GetLineage(), j.last)
}

// recordExits tells the lead worker that this worker's scripts have finished.
func (j *scriptJob) recordExits(ctx context.Context) error {
	for _, r := range j.set.replicas {
		if _, err := j.scripts.store.Create(ctx, j.exitPrefix()+strconv.Itoa(r.index), nil); err != nil {
			return fmt.Errorf("record the exit of the script of replica %d: %w", r.index, err)
		}
	}
	return nil
}

// awaitExits waits until the scripts of all other workers have finished. If one fails, its worker fails the job.
func (j *scriptJob) awaitExits(ctx context.Context) error {
	if len(j.set.replicas) == j.config.Replicas {
		return nil
	}
	defer j.meter.EndWait(j.meter.BeginWait(weirv1.ProcessWait_CAUSE_WORKERS))
	finished := make(map[string]bool) // by key; a replica that has moved to this worker may have a record too
	for _, r := range j.set.replicas {
		finished[j.exitPrefix()+strconv.Itoa(r.index)] = true
	}
	pause := backoff.Exponential{Initial: 5 * time.Millisecond, Max: 500 * time.Millisecond}
	for attempt := 1; ; attempt++ {
		records, err := j.scripts.store.List(ctx, j.exitPrefix())
		if err != nil {
			return fmt.Errorf("list the scripts that have finished: %w", err)
		}
		for _, record := range records {
			finished[record.Key] = true
		}
		if len(finished) == j.config.Replicas {
			return nil
		}
		if !wait.Sleep(ctx, pause.Delay(attempt)) {
			return context.Cause(ctx)
		}
	}
}
