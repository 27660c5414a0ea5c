package coordinator

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
)

// What a step has made is noted in the blob store below the key that equal steps have, see workflow.ResultKey. Before a step gets its
// processes, the leader looks there. A note may be lost at any time: then the work is done again.

const (
	resultsFolder = "results/"
	// maxResultBytes bounds a note. Large values are objects of their own.
	maxResultBytes = 1 << 20
	// lookTime is how long steps wait for a slow store, and lookPause how long they do not ask it after that.
	lookTime  = 2 * time.Second
	lookPause = time.Minute
	// looksAtOnce bounds what a slow store has to do at the same time.
	looksAtOnce = 16
	// maxInstallations bounds the results that are kept under one key, each for other software.
	maxInstallations = 4
)

// resultNote is what a step has made.
type resultNote struct {
	From    string            `json:"from"` // "<number of the run>/<step>"
	Made    time.Time         `json:"made"`
	Outputs map[string]string `json:"outputs"`
	// Software is the digest of the software for which the result is valid; empty if it does not depend on any.
	Software string `json:"software,omitempty"`
	// Earlier are the results for other software, newest first.
	Earlier []resultNote `json:"earlier,omitempty"`
}

// results knows which steps have looked for their outputs. Only the loop that gives processes to steps uses it.
type results struct {
	looked map[string]map[string]bool // by run: "<run>/<step>/<attempt>" of its steps that still wait
	rest   time.Time                  // until then the store is not asked
}

// unbegun returns the steps of these runs that have not looked for their outputs yet.
func (r *results) unbegun(m *state.Machine, runs []state.Source) (fresh []state.StepResult) {
	if r.looked == nil {
		r.looked = make(map[string]map[string]bool)
	}
	for _, run := range runs {
		waiting, steps := m.Unbegun(run.Gangs, r.looked[run.Name])
		if r.looked[run.Name] = waiting; len(waiting) == 0 {
			delete(r.looked, run.Name)
		}
		fresh = append(fresh, steps...)
	}
	return fresh
}

// reuse gives waiting steps the outputs of equal ones. It reports whether there was any: then the plan of the gangs is out of date.
func (t *term) reuse(ctx context.Context, known *results, fresh []state.StepResult) (any bool) {
	if len(fresh) == 0 || !t.has(state.RuleReuse) || time.Now().Before(known.rest) {
		return false
	}
	found := t.lookUp(ctx, known, fresh)
	if len(found) == 0 {
		return false
	}
	_, err := t.execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_Reuses{Reuses: &weirv1.Reuses{Steps: found}}})
	if err != nil && ctx.Err() == nil {
		t.logger.Info("cannot reuse cached step results", "error", err)
	}
	return err == nil
}

func (t *term) lookUp(ctx context.Context, known *results, steps []state.StepResult) (found []*weirv1.Reuse) {
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	var mu sync.Mutex // guards found
	var group errgroup.Group
	group.SetLimit(looksAtOnce)
	for _, r := range steps {
		group.Go(func() error {
			notes, err := t.findResult(ctx, r.Key)
			mu.Lock()
			defer mu.Unlock()
			for _, note := range notes {
				if !slices.ContainsFunc(r.Inline, func(name string) bool { return workflow.IsStored(note.Outputs[name]) }) {
					found = append(found, &weirv1.Reuse{
						RunId: r.RunID, Step: r.Step, Attempt: r.Attempt, Outputs: note.Outputs, From: note.From, Software: note.Software,
					})
				}
			}
			return err
		})
	}
	if err := group.Wait(); err != nil && ctx.Err() != nil {
		known.rest = time.Now().Add(lookPause)
	}
	return found
}

// findResult returns the usable results with a key: one for each installation, or nil.
func (t *term) findResult(ctx context.Context, key string) (usable []resultNote, err error) {
	notes, err := t.readNotes(ctx, key)
	for _, note := range notes {
		ok, err := t.isUsable(ctx, &note)
		if err != nil {
			return nil, err
		}
		if ok {
			usable = append(usable, note)
		}
	}
	return usable, err
}

// readNotes returns the results with a key, newest first.
func (t *term) readNotes(ctx context.Context, key string) ([]resultNote, error) {
	content, err := t.blobs.Get(ctx, resultsFolder+key, maxResultBytes)
	if errors.Is(err, blob.ErrNotFound) {
		return nil, nil
	}
	var newest resultNote
	if err != nil || json.Unmarshal(content, &newest) != nil {
		return nil, err
	}
	earlier := newest.Earlier
	newest.Earlier = nil
	return append([]resultNote{newest}, earlier...), nil
}

// isUsable reports whether everything that a result refers to is stored, and will be for some time.
func (t *term) isUsable(ctx context.Context, note *resultNote) (bool, error) {
	if t.cfg.Keep > 0 && time.Since(note.Made) > t.cfg.Keep/2 {
		return false, nil // Its checkpoints expire soon.
	}
	if removed, err := t.isFromRemovedRun(ctx, note); err != nil || removed {
		return false, err
	}
	for _, value := range note.Outputs {
		if there, err := t.isThere(ctx, value); err != nil || !there {
			return false, err
		}
	}
	return true, nil
}

// checkpointKey finds the checkpoints that models in outputs name.
var checkpointKey = regexp.MustCompile(`checkpoints/[A-Za-z0-9._/=-]+\.json`)

// isThere reports whether the store has everything that an output refers to, and makes it young.
func (t *term) isThere(ctx context.Context, value string) (bool, error) {
	for _, key := range checkpointKey.FindAllString(value, -1) {
		if exists, err := t.blobs.Touch(ctx, key); err != nil || !exists {
			return false, err
		}
	}
	digests, err := cas.References(value)
	if err != nil {
		return false, nil
	}
	objects := cas.In(t.blobs)
	for len(digests) > 0 {
		if missing, err := objects.Missing(ctx, digests); err != nil || len(missing) > 0 {
			return false, err
		}
		var inner []string
		for _, digest := range digests {
			chunks, others, err := objects.Needs(ctx, digest)
			if err != nil {
				return false, nil
			}
			inner = append(append(inner, chunks...), others...)
		}
		digests = inner
	}
	return true, nil
}

// noteResult lets equal steps take what a task has made. It does nothing for those whose result depends on more than their settings.
func (t *term) noteResult(ctx context.Context, taskID string) {
	id, err := state.ParseTaskID(taskID)
	if err != nil || !t.has(state.RuleReuse) {
		return
	}
	var note resultNote
	var key string
	t.store.view(func(m *state.Machine) {
		if made, ok := m.Made(id.Run, id.Step); ok {
			key = made.Key
			note = resultNote{From: fmt.Sprintf("%d/%s", made.Number, made.Step), Made: time.Now(), Outputs: maps.Clone(made.Outputs), Software: made.Software}
		}
	})
	if key == "" {
		return
	}
	if note.Software != "" {
		earlier, _ := t.readNotes(ctx, key) // A note may be lost at any time.
		earlier = slices.DeleteFunc(earlier, func(other resultNote) bool { return other.Software == note.Software })
		note.Earlier = earlier[:min(len(earlier), maxInstallations-1)]
	}
	content, err := json.Marshal(note)
	if note.Earlier = nil; len(content) > maxResultBytes {
		content, err = json.Marshal(note)
	}
	if err != nil || len(content) > maxResultBytes {
		return
	}
	if err := t.blobs.Put(ctx, resultsFolder+key, content); err != nil && ctx.Err() == nil {
		t.logger.Info("cannot write a result to the step cache", "task", taskID, "error", err)
	}
}
