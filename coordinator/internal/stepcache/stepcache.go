// Package stepcache stores the outputs of steps in the blob store, under a key that equal steps share, so that a later
// run can reuse them. An entry may be lost at any time; the step then runs again.
//
// Record adds an entry when a step succeeds. The scheduler calls Reuse before it places a step.
package stepcache

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/gc"
	"github.com/weir-ml/weir/coordinator/internal/leader"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
)

// What a step has made is noted in the blob store below the key that equal steps have, see workflow.ResultKey. Before a step gets its
// processes, the leader looks there. A note may be lost at any time: then the work is done again.

const (
	keyPrefix = "results/"
	// maxResultBytes bounds a note. Large values are objects of their own.
	maxResultBytes = 1 << 20
	// lookupTimeout is how long steps wait for a slow store, and lookupBackoff how long they do not ask it after that.
	lookupTimeout = 2 * time.Second
	lookupBackoff = time.Minute
	// maxLookups bounds what a slow store has to do at the same time.
	maxLookups = 16
	// maxInstallations bounds the results that are kept under one key, each for other software.
	maxInstallations = 4
)

// cacheEntry is what a step has made.
type cacheEntry struct {
	From    string            `json:"from"` // "<number of the run>/<step>"
	Made    time.Time         `json:"made"`
	Outputs map[string]string `json:"outputs"`
	// Software is the digest of the software for which the result is valid; empty if it does not depend on any.
	Software string `json:"software,omitempty"`
	// Earlier are the results for other software, newest first.
	Earlier []cacheEntry `json:"earlier,omitempty"`
}

// Lookups knows which steps have looked for their outputs. Only the loop that gives processes to steps uses it.
type Lookups struct {
	checked     map[string]map[string]bool // by run: "<run>/<step>/<attempt>" of its steps that still wait
	pausedUntil time.Time                  // until then the store is not asked
}

// Pending returns the steps of these runs that have not looked for their outputs yet.
func (r *Lookups) Pending(m *state.Machine, runs []state.Source) (fresh []state.StepResult) {
	if r.checked == nil {
		r.checked = make(map[string]map[string]bool)
	}
	for _, run := range runs {
		waiting, steps := m.Unbegun(run.Gangs, r.checked[run.Name])
		if r.checked[run.Name] = waiting; len(waiting) == 0 {
			delete(r.checked, run.Name)
		}
		fresh = append(fresh, steps...)
	}
	return fresh
}

// Reuse gives waiting steps the outputs of equal ones. It reports whether there was any: then the plan of the gangs is out of date.
func Reuse(ctx context.Context, t *leader.Term, known *Lookups, fresh []state.StepResult) (any bool) {
	if len(fresh) == 0 || !t.Has(state.RuleReuse) || time.Now().Before(known.pausedUntil) {
		return false
	}
	found := lookUp(ctx, t, known, fresh)
	if len(found) == 0 {
		return false
	}
	_, err := t.Execute(ctx, &weirv1.Entry{Command: &weirv1.Entry_Reuses{Reuses: &weirv1.Reuses{Steps: found}}})
	if err != nil && ctx.Err() == nil {
		t.Logger().Info("cannot reuse cached step results", "error", err)
	}
	return err == nil
}

func lookUp(ctx context.Context, t *leader.Term, known *Lookups, steps []state.StepResult) (found []*weirv1.Reuse) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var mu sync.Mutex // guards found
	var group errgroup.Group
	group.SetLimit(maxLookups)
	for _, r := range steps {
		group.Go(func() error {
			notes, err := findResult(ctx, t, r.Key)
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
		known.pausedUntil = time.Now().Add(lookupBackoff)
	}
	return found
}

// findResult returns the usable results with a key: one for each installation, or nil.
func findResult(ctx context.Context, t *leader.Term, key string) (usable []cacheEntry, err error) {
	notes, err := readEntries(ctx, t, key)
	for _, note := range notes {
		ok, err := isUsable(ctx, t, &note)
		if err != nil {
			return nil, err
		}
		if ok {
			usable = append(usable, note)
		}
	}
	return usable, err
}

// readEntries returns the results with a key, newest first.
func readEntries(ctx context.Context, t *leader.Term, key string) ([]cacheEntry, error) {
	content, err := t.Blobs().Get(ctx, keyPrefix+key, maxResultBytes)
	if errors.Is(err, blob.ErrNotFound) {
		return nil, nil
	}
	var newest cacheEntry
	if err != nil || json.Unmarshal(content, &newest) != nil {
		return nil, err
	}
	earlier := newest.Earlier
	newest.Earlier = nil
	return append([]cacheEntry{newest}, earlier...), nil
}

// isUsable reports whether everything that a result refers to is stored, and will be for some time.
func isUsable(ctx context.Context, t *leader.Term, note *cacheEntry) (bool, error) {
	if t.Config().Keep > 0 && time.Since(note.Made) > t.Config().Keep/2 {
		return false, nil // Its checkpoints expire soon.
	}
	if removed, err := isFromRemovedRun(ctx, t, note); err != nil || removed {
		return false, err
	}
	for _, value := range note.Outputs {
		if there, err := isStored(ctx, t, value); err != nil || !there {
			return false, err
		}
	}
	return true, nil
}

// CheckpointKeyPattern finds the checkpoints that models in outputs name.
var CheckpointKeyPattern = regexp.MustCompile(`checkpoints/[A-Za-z0-9._/=-]+\.json`)

// isStored reports whether the store has everything that an output refers to, and makes it young.
func isStored(ctx context.Context, t *leader.Term, value string) (bool, error) {
	for _, key := range CheckpointKeyPattern.FindAllString(value, -1) {
		if exists, err := t.Blobs().Touch(ctx, key); err != nil || !exists {
			return false, err
		}
	}
	digests, err := cas.References(value)
	if err != nil {
		return false, nil
	}
	objects := cas.In(t.Blobs())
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

// Record lets equal steps take what a task has made. It does nothing for those whose result depends on more than their settings.
func Record(ctx context.Context, t *leader.Term, taskID string) {
	id, err := state.ParseTaskID(taskID)
	if err != nil || !t.Has(state.RuleReuse) {
		return
	}
	var note cacheEntry
	var key string
	t.View(func(m *state.Machine) {
		if made, ok := m.Made(id.Run, id.Step); ok {
			key = made.Key
			note = cacheEntry{From: fmt.Sprintf("%d/%s", made.Number, made.Step), Made: time.Now(), Outputs: maps.Clone(made.Outputs), Software: made.Software}
		}
	})
	if key == "" {
		return
	}
	if note.Software != "" {
		earlier, _ := readEntries(ctx, t, key) // A note may be lost at any time.
		earlier = slices.DeleteFunc(earlier, func(other cacheEntry) bool { return other.Software == note.Software })
		note.Earlier = earlier[:min(len(earlier), maxInstallations-1)]
	}
	content, err := json.Marshal(note)
	if note.Earlier = nil; len(content) > maxResultBytes {
		content, err = json.Marshal(note)
	}
	if err != nil || len(content) > maxResultBytes {
		return
	}
	if err := t.Blobs().Put(ctx, keyPrefix+key, content); err != nil && ctx.Err() == nil {
		t.Logger().Info("cannot write a result to the step cache", "task", taskID, "error", err)
	}
}

// isFromRemovedRun reports whether an entry of the step cache was made by a run that has been removed.
func isFromRemovedRun(ctx context.Context, t *leader.Term, note *cacheEntry) (removed bool, err error) {
	from, _, _ := strings.Cut(note.From, "/")
	number, _ := strconv.ParseUint(from, 10, 64) // No run has the number 0.
	if t.View(func(m *state.Machine) { removed = m.IsRemoved(number) }); removed {
		return true, nil
	}
	return gc.IsPurged(ctx, t.Blobs(), number)
}
