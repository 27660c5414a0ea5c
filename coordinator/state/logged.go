package state

import (
	"fmt"
	"maps"
	"slices"
	"unicode/utf8"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// External programs can log runs. Their parameters, tags and final state are small log entries. Per-step metrics go to
// the blob store, and the last value of each metric is recorded when the run finishes.

const (
	// maxLoggedBytes limits the size of a logged run, which is stored as a single record.
	maxLoggedBytes = 4 << 20
	// maxLoggedText limits the name and the value of a parameter or tag.
	maxLoggedText = 64 << 10
)

// checkLogged validates a new run that an external program logs without a workflow.
func checkLogged(run *weirv1.Run) error {
	if len(run.Steps) > 0 || run.Schedule != "" || workflow.RunEnded(run.State) {
		return fmt.Errorf("%w: externally logged run %s cannot be created with steps, with a schedule or in a finished state", ErrInvalid, run.Id)
	}
	if max(len(run.User), len(run.Workflow), len(run.Note)) > maxLoggedText {
		return fmt.Errorf("%w: the user, workflow name and note of a run are each limited to %d bytes", ErrInvalid, maxLoggedText)
	}
	return checkLog(run.Inputs, run.Tags, run.Logged)
}

func checkLog(settings, tags map[string]string, logged *weirv1.Logged) error {
	for _, values := range []map[string]string{settings, tags} {
		for name, value := range values {
			if name == "" || len(name) > maxLoggedText || len(value) > maxLoggedText || !utf8.ValidString(name) || !utf8.ValidString(value) {
				return fmt.Errorf("%w: %.50q: the name must not be empty, and the limit is %d bytes", ErrInvalid, name, maxLoggedText)
			}
		}
	}
	if size := proto.Size(&weirv1.Run{Inputs: settings, Tags: tags, Logged: logged}); size > maxLoggedBytes {
		return fmt.Errorf("%w: a run can have at most %d bytes of parameters, tags and names, got %d", ErrInvalid, maxLoggedBytes, size)
	}
	return nil
}

// logRun atomically applies an update that a program has logged for a run.
func (c change) logRun(log *weirv1.RunLog) error {
	run := c.run(log.GetRunId())
	if run == nil {
		return fmt.Errorf("%w: run %s", ErrNotFound, log.GetRunId())
	}
	known := run.Inputs
	if !run.Logged.GetAlone() { // Its inputs belong to its workflow.
		known = run.Logged.GetSettings()
	}
	settings, tags, logged := mergeLog(run, log, known)
	for name, value := range log.Settings {
		if old, ok := known[name]; ok && old != value {
			return fmt.Errorf("%w: parameter %s is already %.200s and cannot be changed to %.200s: parameters are immutable", ErrInvalid, name, old, value)
		}
	}
	if err := checkLog(settings, tags, logged); err != nil {
		return err
	}
	if log.Note != nil && (len(*log.Note) > maxLoggedText || !utf8.ValidString(*log.Note)) {
		return fmt.Errorf("%w: a note must be text of at most %d bytes", ErrInvalid, maxLoggedText)
	}
	run.Tags, run.Logged = tags, logged
	if log.Note != nil {
		run.Note = *log.Note
	}
	if logged.DeletedAt != nil && log.Deleted != nil && *log.Deleted {
		logged.DeletedAt = c.timestamp()
	}
	if !logged.Alone { // The workflow determines the run's state.
		logged.Settings = settings
		c.touch(run)
		return nil
	}
	run.Inputs = settings
	if log.Parent != nil && c.Has(RuleLateParent) {
		run.Parent = *log.Parent
	}
	return c.update(run, func() error {
		if log.State != weirv1.RunState_RUN_STATE_UNSPECIFIED {
			run.State, run.EndedAt = log.State, nil
			logged.Lost = log.Lost
		}
		if workflow.RunEnded(run.State) && (run.EndedAt == nil || log.EndedAt != nil) {
			if run.EndedAt = log.EndedAt; run.EndedAt == nil {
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

// mergeLog returns the parameters, tags and metadata that a run would have after log. known holds its current
// parameters. The arguments are not modified.
func mergeLog(run *weirv1.Run, log *weirv1.RunLog, known map[string]string) (settings, tags map[string]string, logged *weirv1.Logged) {
	settings, tags = maps.Clone(known), maps.Clone(run.Tags)
	if settings == nil {
		settings = make(map[string]string)
	}
	if tags == nil {
		tags = make(map[string]string)
	}
	maps.Copy(settings, log.Settings)
	maps.Copy(tags, log.Tags)
	for _, name := range log.RemovedTags {
		delete(tags, name)
	}
	if logged = proto.CloneOf(run.Logged); logged == nil {
		logged = new(weirv1.Logged)
	}
	if log.Name != nil {
		logged.Name = *log.Name
	}
	if log.Deleted != nil {
		if logged.DeletedAt = nil; *log.Deleted {
			logged.DeletedAt = new(timestamppb.Timestamp)
		}
	}
	if logged.Metrics == nil {
		logged.Metrics = make(map[string]*weirv1.LoggedMetric)
	}
	maps.Copy(logged.Metrics, log.Metrics)
	for _, data := range log.Data {
		matches := func(d *weirv1.LoggedData) bool { return d.Name == data.Name && d.Digest == data.Digest }
		if !slices.ContainsFunc(logged.Data, matches) {
			logged.Data = append(logged.Data, data)
		}
	}
	for _, model := range log.Models {
		if !slices.ContainsFunc(logged.Models, func(m *weirv1.LoggedModel) bool { return proto.Equal(m, model) }) {
			logged.Models = append(logged.Models, model)
		}
	}
	return settings, tags, logged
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

// ActiveLoggedRuns returns the ids of the unfinished runs that only their logging program can finish.
func (m *Machine) ActiveLoggedRuns() (ids []string) {
	for _, o := range m.currentIndex().unfinished {
		if o.run.Logged.GetAlone() {
			ids = append(ids, o.run.Id)
		}
	}
	return ids
}
