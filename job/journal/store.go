package journal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// A journal is stored in pages of consecutive steps. Each start of a command writes its own copy of a page, so a process
// that has been replaced cannot overwrite anything:
//
//	checkpoints/RUN/STEP/journal/RANK/PAGE-ATTEMPT-INCARNATION
//
// The record of a step is its entry from the latest start, because the job has continued from there. The exception is the
// zero Start, under which a fork has the entries of its parent. These always win.
const (
	format       = 1
	pageSteps    = 512
	maxPageBytes = 8 << 20
	pageFormat   = "%012d-%06d-%06d"
)

// Start identifies one execution of a command.
type Start struct{ Attempt, Incarnation uint32 }

type page struct {
	Format  int     `json:"format"`
	Entries []Entry `json:"entries"`
}

// Journal is the stored journal of one rank.
type Journal struct {
	Store blob.Store
	// Training is "<run>/<step>".
	Training string
	Rank     uint32
	// FirstAttempt hides the entries of earlier attempts, which had other settings.
	FirstAttempt uint32
	// Abandoned hides the entries of the start after which the command started over. It may be nil.
	Abandoned *weirv1.StartOver
	// Own is the start for which Flush writes. Unless it is zero, its entries are not part of the record.
	Own Start

	cached     map[uint64]Entry // the entries of cachedPage
	cachedPage uint64
	written    []Entry // the entries of Own in its last stored page, and all later ones
	isFlushed  bool
}

// Of returns the journal of rank 0 of a step. It stands for the whole job, because the gradients of all ranks reach its weights.
func Of(store blob.Store, run *weirv1.Run, step *weirv1.Step) *Journal {
	return &Journal{
		Store: store, Training: run.GetId() + "/" + step.GetName(),
		FirstAttempt: step.GetReplay().GetFirstLineage(), Abandoned: step.GetReplay().GetStartOver(),
	}
}

func (j *Journal) prefix() string {
	return fmt.Sprintf("checkpoints/%s/journal/%d/", j.Training, j.Rank)
}

// Append adds an entry, whose step must be higher than that of the previous one.
func (j *Journal) Append(e Entry) {
	j.written = append(j.written, e)
	j.isFlushed = false
}

// Flush stores the appended entries. After an error, it can be called again.
func (j *Journal) Flush(ctx context.Context) error {
	for len(j.written) > 0 && !j.isFlushed {
		number := j.written[0].Step / pageSteps
		count := slices.IndexFunc(j.written, func(e Entry) bool { return e.Step/pageSteps != number })
		if count < 0 {
			count = len(j.written)
		}
		content, _ := json.Marshal(page{Format: format, Entries: j.written[:count]}) // A page always encodes.
		if err := j.Store.PutUnsynced(ctx, j.prefix()+fmt.Sprintf(pageFormat, number, j.Own.Attempt, j.Own.Incarnation), content); err != nil {
			return fmt.Errorf("store the journal: %w", err)
		}
		j.isFlushed = count == len(j.written)
		if !j.isFlushed {
			j.written = j.written[count:]
		}
	}
	return nil
}

// copyOfPage is a stored object.
type copyOfPage struct {
	key    string
	number uint64
	start  Start
}

// list returns the copies of the record whose names have a prefix, ordered by page and start.
func (j *Journal) list(ctx context.Context, prefix string) (copies []copyOfPage, err error) {
	objects, err := j.Store.List(ctx, j.prefix()+prefix)
	for _, o := range objects {
		c := copyOfPage{key: o.Key}
		_, invalid := fmt.Sscanf(strings.TrimPrefix(o.Key, j.prefix()), "%d-%d-%d", &c.number, &c.start.Attempt, &c.start.Incarnation)
		isOwn := c.start == j.Own && j.Own != Start{}
		isAbandoned := j.Abandoned != nil && c.start == Start{j.Abandoned.Attempt, j.Abandoned.Incarnation}
		if invalid == nil && !isOwn && !isAbandoned && c.start.Attempt >= j.FirstAttempt {
			copies = append(copies, c)
		}
	}
	return copies, err
}

// pages returns the numbers of the pages of the record, in ascending order.
func (j *Journal) pages(ctx context.Context) (numbers []uint64, err error) {
	copies, err := j.list(ctx, "")
	for _, c := range copies {
		numbers = append(numbers, c.number)
	}
	return slices.Compact(numbers), err
}

// load fills the cache with a page.
func (j *Journal) load(ctx context.Context, number uint64) error {
	if j.cached != nil && j.cachedPage == number {
		return nil
	}
	copies, err := j.list(ctx, fmt.Sprintf("%012d-", number))
	if err != nil {
		return fmt.Errorf("read the journal: %w", err)
	}
	if len(copies) > 0 && copies[0].start == (Start{}) {
		copies = append(copies[1:], copies[0])
	}
	entries := make(map[uint64]Entry)
	for _, c := range copies {
		content, err := j.Store.Get(ctx, c.key, maxPageBytes)
		if err != nil && !errors.Is(err, blob.ErrDamaged) {
			return fmt.Errorf("read the journal: %w", err)
		}
		var p page
		// A power loss can damage an unsynced page, and another format has other fingerprints. Such steps have no record.
		if err != nil || json.Unmarshal(content, &p) != nil || p.Format != format {
			continue
		}
		for _, e := range p.Entries {
			entries[e.Step] = e
		}
	}
	j.cached, j.cachedPage = entries, number
	return nil
}

// entries returns the record of a page, ordered by step.
func (j *Journal) entries(ctx context.Context, number uint64) (entries []Entry, err error) {
	if err := j.load(ctx, number); err != nil {
		return nil, err
	}
	for _, step := range slices.Sorted(maps.Keys(j.cached)) {
		entries = append(entries, j.cached[step])
	}
	return entries, nil
}

// Lookup returns the record of a step.
func (j *Journal) Lookup(ctx context.Context, step uint64) (e Entry, found bool, err error) {
	if err := j.load(ctx, step/pageSteps); err != nil {
		return e, false, err
	}
	e, found = j.cached[step]
	return e, found, nil
}

// LastStep returns the highest step that has a record, or 0.
func (j *Journal) LastStep(ctx context.Context) (uint64, error) {
	numbers, err := j.pages(ctx)
	for _, number := range slices.Backward(numbers) {
		entries, err := j.entries(ctx, number)
		if err != nil {
			return 0, err
		}
		if len(entries) > 0 {
			return entries[len(entries)-1].Step, nil
		}
	}
	return 0, err
}

// CopyTo makes the record up to a step that of a fork's training job.
func (j *Journal) CopyTo(ctx context.Context, training string, lastStep uint64) error {
	target := Journal{Store: j.Store, Training: training, Rank: j.Rank}
	numbers, err := j.pages(ctx)
	for _, number := range numbers {
		if number > lastStep/pageSteps {
			break
		}
		entries, err := j.entries(ctx, number)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if e.Step <= lastStep {
				target.Append(e)
			}
		}
		if err := target.Flush(ctx); err != nil {
			return err
		}
	}
	return err
}
