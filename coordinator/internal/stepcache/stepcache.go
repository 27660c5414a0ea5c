// Package stepcache stores the outputs of steps in the blob store, under a key that equal steps share, so that a later
// run can reuse them. An entry may be lost at any time; the step then runs again.
//
// Record adds an entry when a step succeeds. The scheduler calls Reuse before it places a step.
package stepcache

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/coordinator/internal/gc"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/wait/timescale"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/gangplan"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/state/taskid"
	"github.com/weir-ml/weir/workflow"
	"golang.org/x/sync/errgroup"
)

const (
	// keyPrefix is followed by the cache key from workflow.ResultKey.
	keyPrefix = "results/"
	// maxResultBytes limits the size of an entry. Large values are stored as separate objects.
	maxResultBytes = 1 << 20
	// lookupTimeout is how long steps wait for a slow store. After a timeout, the cache is bypassed for lookupBackoff.
	lookupTimeout = 2 * time.Second
	lookupBackoff = time.Minute
	// maxLookups limits concurrent reads from the store.
	maxLookups = 16
	// maxInstallations limits the results under one key, one per software digest.
	maxInstallations = 4
)

// cacheEntry holds the outputs of a step.
type cacheEntry struct {
	From    string            `json:"from"` // "<run number>/<step>"
	Made    time.Time         `json:"made"`
	Outputs map[string]string `json:"outputs"`
	// Metrics is Step.metrics, with the bits of each value, because JSON lacks NaN.
	Metrics map[string]uint64 `json:"metrics,omitempty"`
	// Summaries is Step.metric_summaries.
	Summaries map[string]cachedSummary `json:"summaries,omitempty"`
	// Hyperparameters is the digest in Step.hyperparameters.
	Hyperparameters string `json:"hyperparameters,omitempty"`
	// Software is the digest of the software for which the result is valid; empty if it does not depend on any.
	Software string `json:"software,omitempty"`
	// Earlier are the results for other software, newest first.
	Earlier []cacheEntry `json:"earlier,omitempty"`
}

// cachedSummary is a MetricSummary, with the bits of its extremes.
type cachedSummary struct {
	Lowest  uint64              `json:"lowest"`
	Highest uint64              `json:"highest"`
	Origin  weirv1.MetricOrigin `json:"origin,omitempty"`
	Series  []string            `json:"series,omitempty"`
}

func encodeSummary(s *weirv1.MetricSummary) cachedSummary {
	return cachedSummary{Lowest: math.Float64bits(s.Lowest), Highest: math.Float64bits(s.Highest), Origin: s.Origin, Series: s.Series}
}

func decodeSummary(s cachedSummary) *weirv1.MetricSummary {
	return &weirv1.MetricSummary{Lowest: math.Float64frombits(s.Lowest), Highest: math.Float64frombits(s.Highest), Origin: s.Origin, Series: s.Series}
}

func mapValues[From, To any](values map[string]From, convert func(From) To) map[string]To {
	converted := make(map[string]To, len(values))
	for name, value := range values {
		converted[name] = convert(value)
	}
	return converted
}

// Lookups tracks which waiting steps have been looked up in the cache. Only the scheduler's goroutine uses it.
type Lookups struct {
	checked     map[string]map[string]bool // by run, then by "<run>/<step>/<attempt>"
	pausedUntil time.Time                  // end of the backoff after a timeout
}

// Pending returns the steps of these runs that have not been looked up yet, and marks them as checked.
func (l *Lookups) Pending(m *state.Machine, runs []gangplan.Source) (pending []stateview.StepResult) {
	if l.checked == nil {
		l.checked = make(map[string]map[string]bool)
	}
	for _, run := range runs {
		waiting, steps := stateview.CacheCandidates(m, run.Gangs, l.checked[run.Name])
		l.checked[run.Name] = waiting
		if len(waiting) == 0 {
			delete(l.checked, run.Name)
		}
		pending = append(pending, steps...)
	}
	return pending
}

// Reuse commits cached outputs for waiting steps. It reports whether there was a hit, which makes the scheduler's view
// stale.
func Reuse(ctx context.Context, t *leader.Term, lookups *Lookups, pending []stateview.StepResult) (reused bool) {
	if len(pending) == 0 || time.Now().Before(lookups.pausedUntil) {
		return false
	}
	found := lookUp(ctx, t, lookups, pending)
	if len(found) == 0 {
		return false
	}
	err := t.Commit(ctx, &weirv1.Entry{Command: &weirv1.Entry_Reuses{Reuses: &weirv1.Reuses{Steps: found}}})
	if err != nil && ctx.Err() == nil {
		t.Logger().Info("cannot reuse cached step results", "error", err)
	}
	return err == nil
}

func lookUp(ctx context.Context, t *leader.Term, lookups *Lookups, steps []stateview.StepResult) (found []*weirv1.Reuse) {
	ctx, cancel := context.WithTimeout(ctx, timescale.Of(lookupTimeout))
	defer cancel()
	var mu sync.Mutex // guards found
	var group errgroup.Group
	group.SetLimit(maxLookups)
	for _, r := range steps {
		group.Go(func() error {
			entries, err := findResult(ctx, t, r.Key)
			mu.Lock()
			defer mu.Unlock()
			for _, entry := range entries {
				if !slices.ContainsFunc(r.Inline, func(name string) bool { return workflow.IsStored(entry.Outputs[name]) }) {
					found = append(found, &weirv1.Reuse{
						RunId: r.RunID, Step: r.Step, Attempt: r.Attempt, Outputs: entry.Outputs, From: entry.From, Software: entry.Software,
						Metrics: mapValues(entry.Metrics, math.Float64frombits), MetricSummaries: mapValues(entry.Summaries, decodeSummary),
						Hyperparameters: entry.Hyperparameters,
					})
				}
			}
			return err
		})
	}
	if err := group.Wait(); err != nil && ctx.Err() != nil {
		lookups.pausedUntil = time.Now().Add(lookupBackoff)
	}
	return found
}

// findResult returns the usable results stored under a key, one for each installation, or nil if there are none.
func findResult(ctx context.Context, t *leader.Term, key string) (usable []cacheEntry, err error) {
	entries, err := readEntries(ctx, t, key)
	for _, entry := range entries {
		ok, err := isUsable(ctx, t, &entry)
		if err != nil {
			return nil, err
		}
		if ok {
			usable = append(usable, entry)
		}
	}
	return usable, err
}

// readEntries returns the results stored under a key, newest first.
func readEntries(ctx context.Context, t *leader.Term, key string) ([]cacheEntry, error) {
	content, err := t.Blobs().Get(ctx, keyPrefix+key, maxResultBytes)
	if blob.IsLost(err) {
		return nil, nil
	}
	var newest cacheEntry
	if err != nil || json.Unmarshal(content, &newest) != nil {
		return nil, err
	}
	older := newest.Earlier
	newest.Earlier = nil
	return append([]cacheEntry{newest}, older...), nil
}

// isUsable reports whether everything that an entry references is stored and not about to expire.
func isUsable(ctx context.Context, t *leader.Term, entry *cacheEntry) (bool, error) {
	if t.Config().Keep > 0 && time.Since(entry.Made) > t.Config().Keep/2 {
		return false, nil // Its checkpoints expire soon.
	}
	if removed, err := isFromRemovedRun(ctx, t, entry); err != nil || removed {
		return false, err
	}
	for _, value := range entry.Outputs {
		if stored, err := isStored(ctx, t, value); err != nil || !stored {
			return false, err
		}
	}
	return true, nil
}

// CheckpointKeyPattern matches the checkpoint keys in model outputs.
var CheckpointKeyPattern = regexp.MustCompile(`checkpoints/[A-Za-z0-9._/=-]+\.json`)

// isStored reports whether the store has everything that an output references, and touches it to defer garbage
// collection.
func isStored(ctx context.Context, t *leader.Term, value string) (bool, error) {
	for _, key := range CheckpointKeyPattern.FindAllString(value, -1) {
		if exists, err := t.Blobs().Touch(ctx, key); err != nil || !exists {
			return false, err
		}
		if isSuspect, err := reader.IsSuspect(ctx, t.Blobs(), key); err != nil || isSuspect {
			return false, err
		}
	}
	digests, err := cas.References(value)
	if err != nil {
		return false, nil
	}
	objects := cas.New(t.Blobs())
	for len(digests) > 0 {
		if missing, err := objects.Unusable(ctx, digests); err != nil || len(missing) > 0 {
			return false, err
		}
		var nested []string
		for _, digest := range digests {
			chunks, others, err := objects.Needs(ctx, digest)
			if err != nil {
				return false, nil
			}
			nested = append(append(nested, chunks...), others...)
		}
		digests = nested
	}
	return true, nil
}

// Record caches the outputs of a task's step. It does nothing for a step whose result depends on more than its
// settings.
func Record(ctx context.Context, t *leader.Term, taskID string) {
	id, err := taskid.Parse(taskID)
	if err != nil {
		return
	}
	var entry cacheEntry
	var key string
	t.View(func(m *state.Machine) {
		if result, ok := stateview.CacheableResult(m, id.Run, id.Step); ok {
			key = result.Key
			entry = cacheEntry{
				From: fmt.Sprintf("%d/%s", result.Number, result.Step), Made: time.Now(), Outputs: maps.Clone(result.Outputs), Software: result.Software,
				Metrics: mapValues(result.Metrics, math.Float64bits), Summaries: mapValues(result.MetricSummaries, encodeSummary),
				Hyperparameters: result.Hyperparameters,
			}
		}
	})
	if key == "" {
		return
	}
	if entry.Software != "" {
		earlier, _ := readEntries(ctx, t, key) // best effort
		earlier = slices.DeleteFunc(earlier, func(other cacheEntry) bool { return other.Software == entry.Software })
		entry.Earlier = earlier[:min(len(earlier), maxInstallations-1)]
	}
	content, err := json.Marshal(entry)
	entry.Earlier = nil
	if len(content) > maxResultBytes {
		content, err = json.Marshal(entry)
	}
	if err != nil || len(content) > maxResultBytes {
		return
	}
	if err := t.Blobs().Put(ctx, keyPrefix+key, content); err != nil && ctx.Err() == nil {
		t.Logger().Info("cannot write a result to the step cache", "task", taskID, "error", err)
	}
}

// isFromRemovedRun reports whether an entry of the step cache was made by a run that has been removed.
func isFromRemovedRun(ctx context.Context, t *leader.Term, entry *cacheEntry) (removed bool, err error) {
	from, _, _ := strings.Cut(entry.From, "/")
	number, _ := strconv.ParseUint(from, 10, 64) // No run has the number 0.
	t.View(func(m *state.Machine) { removed = m.IsRemoved(number) })
	if removed {
		return true, nil
	}
	return gc.IsPurged(ctx, t.Blobs(), number)
}
