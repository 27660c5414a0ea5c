package state

import (
	"fmt"
	"unicode/utf8"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/loggedrun"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
)

// External programs can log runs. Their parameters, tags and final state are small log entries. Per-step metrics go to
// the blob store, and the last value of each metric is recorded when the run finishes.

// logRun atomically applies an update that a program has logged for a run.
func (c change) logRun(log *weirv1.RunLog) error {
	run := c.run(log.GetRunId())
	if run == nil {
		return fmt.Errorf("%w: run %s", rules.ErrNotFound, log.GetRunId())
	}
	known := run.Inputs
	if !run.Logged.GetAlone() { // Its inputs belong to its workflow.
		known = run.Logged.GetSettings()
	}
	settings, tags, logged := loggedrun.Merge(run, log, known)
	for name, value := range log.Settings {
		if old, ok := known[name]; ok && old != value && log.TaskId == "" {
			return fmt.Errorf("%w: parameter %s is already %.200s and cannot be changed to %.200s: parameters are immutable",
				rules.ErrInvalid, name, old, value)
		}
	}
	if err := loggedrun.CheckLog(settings, tags, logged); err != nil {
		return err
	}
	if log.Note != nil && (len(*log.Note) > loggedrun.MaxText || !utf8.ValidString(*log.Note)) {
		return fmt.Errorf("%w: a note must be text of at most %d bytes", rules.ErrInvalid, loggedrun.MaxText)
	}
	run.Tags, run.Logged = tags, logged
	if log.Note != nil {
		run.Note = *log.Note
	}
	if logged.DeletedAt != nil && log.Deleted != nil && *log.Deleted {
		logged.DeletedAt = c.timestamp()
	}
	if !logged.Alone { // The workflow determines the run's state.
		c.warnOfReplacedParameter(log, known)
		logged.Settings = settings
		c.touch(run)
		return nil
	}
	run.Inputs = settings
	if log.Parent != nil && c.Has(rules.LateParent) {
		run.Parent = *log.Parent
	}
	return c.update(run, func() error {
		if log.State != weirv1.RunState_RUN_STATE_UNSPECIFIED {
			run.State, run.EndedAt = log.State, nil
			logged.Lost = log.Lost
		}
		if workflow.RunEnded(run.State) && (run.EndedAt == nil || log.EndedAt != nil) {
			run.EndedAt = log.EndedAt
			if run.EndedAt == nil {
				run.EndedAt = c.timestamp()
			}
		}
		if logged.Lost {
			run.Failure = &weirv1.Failure{Message: "nothing was heard of its program any more"}
		} else if log.State != weirv1.RunState_RUN_STATE_UNSPECIFIED {
			run.Failure = nil
		}
		return nil
	})
}

// LoggedRuns returns the ids of all runs in the state to which programs have logged.
func (m *Machine) LoggedRuns() (ids []string) {
	for _, run := range m.state.Runs {
		if run.Logged != nil {
			ids = append(ids, run.Id)
		}
	}
	return ids
}

// label updates the tags and the note of a run. An empty value removes a tag.
func (c change) label(labels *weirv1.RunLabels) error {
	run := c.run(labels.GetRunId())
	if run == nil {
		return fmt.Errorf("%w: run %s", rules.ErrNotFound, labels.GetRunId())
	}
	tags := make(map[string]string)
	for _, from := range []map[string]string{run.Tags, labels.Tags} {
		for name, value := range from {
			tags[name] = value
			if value == "" {
				delete(tags, name)
			}
		}
	}
	note := run.Note
	if labels.Note != nil {
		note = *labels.Note
	}
	if err := loggedrun.CheckLabels(tags, note); err != nil {
		return fmt.Errorf("%w: %w", rules.ErrInvalid, err)
	}
	run.Tags, run.Note = tags, note
	c.touch(run)
	return nil
}
