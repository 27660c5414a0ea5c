// Package looppages keeps the rows of large loops in the blob store (U6 in workflow/DESIGN.md).
//
// Store.Next computes the change that a waiting loop needs, and stores what the change references. Pages are immutable
// and addressed by content, so a change that is never committed leaves only garbage, and a new leader just computes it
// again. Store.Rows reads a loop of any size.
package looppages

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/loops"
	"google.golang.org/protobuf/proto"
)

// maxListBytes bounds the list that a loop iterates over, and the total of its joined lists. The leader holds them in
// memory.
const maxListBytes = 256 << 20

// Store reads and writes the pages of the loops of one run.
type Store struct{ objects cas.Store }

// New returns a store on blobs, which should be limited to what the run's team may read.
func New(blobs blob.Store) Store { return Store{cas.New(blobs)} }

// storeError is a failure of the blob store that may be temporary. Every other error fails the step.
type storeError struct{ error }

func (e storeError) Unwrap() error { return e.error }

// classify marks an error of the blob store as temporary, unless the data is lost.
func classify(err error) error {
	if err == nil || errors.Is(err, blob.ErrNotFound) || errors.Is(err, blob.ErrTooLarge) || errors.Is(err, cas.ErrDamaged) {
		return err
	}
	return storeError{err}
}

// Next returns the change that a loop is waiting for. Any returned error is temporary. For a permanent problem, Next
// instead returns a change that fails the step.
func (s Store) Next(ctx context.Context, w stateview.WaitingLoop) (*weirv1.LoopChange, error) {
	children := w.Step.Children
	change := &weirv1.LoopChange{
		RunId: w.Run.Id, Step: w.Step.Name, Attempt: w.Step.Attempt, Revision: children.Pages.Revision,
		Cursor: children.Pages.Cursor, Pages: make(map[uint32]*weirv1.LoopPage),
	}
	var err error
	switch {
	case !loops.IsStored(children):
		if err = s.create(ctx, w.Step, change); err == nil && change.Total == 0 {
			err = s.join(ctx, w, change)
		}
	case loops.IsComplete(children):
		err = errors.Join(s.join(ctx, w, change), s.evict(ctx, w, change))
	default:
		err = errors.Join(s.load(ctx, children, change), s.evict(ctx, w, change))
	}
	if _, temporary := errors.AsType[storeError](err); temporary {
		return nil, err
	}
	if err != nil {
		change.Problem = err.Error()
	}
	return change, nil
}

// create writes the pages of a new loop, with a pending row for each value.
func (s Store) create(ctx context.Context, step *weirv1.Step, change *weirv1.LoopChange) error {
	items, err := workflow.ItemsOf(step, func(reference string) ([]byte, error) { return s.readList(ctx, reference) })
	if err != nil {
		return err
	}
	if items.Len() == 0 && step.Children.Best != "" {
		return errors.New("each has no values")
	}
	change.Total, change.Grid = uint32(items.Len()), items.IsGrid()
	for position := range loops.NumPages(items.Len()) {
		var rows []*weirv1.Child
		for i := position * loops.PageRows; i < min((position+1)*loops.PageRows, items.Len()); i++ {
			value := items.At(i)
			if len(value) > loops.MaxValueBytes {
				return fmt.Errorf("each: item %d has %d bytes, and the limit in a large loop is %d; pass large values as files",
					i, len(value), loops.MaxValueBytes)
			}
			rows = append(rows, &weirv1.Child{Index: uint32(i), State: weirv1.RunState_RUN_STATE_PENDING, Each: value})
		}
		if change.Pages[uint32(position)], err = s.write(ctx, rows); err != nil {
			return err
		}
	}
	return nil
}

// readList returns a stored list. References in its items stay, because the items are passed on like any other value.
func (s Store) readList(ctx context.Context, reference string) ([]byte, error) {
	digests, err := cas.References(reference)
	if err != nil || len(digests) != 1 {
		return nil, errors.New("each: invalid reference to a stored list")
	}
	list, err := s.objects.Get(ctx, digests[0], maxListBytes)
	if err != nil {
		return nil, fmt.Errorf("each: read the list: %w", classify(err))
	}
	return list, nil
}

// load fills the vacancies of the window with the next items that have not succeeded.
func (s Store) load(ctx context.Context, children *weirv1.Children, change *weirv1.LoopChange) error {
	pages, vacancies := children.Pages, loops.Vacancies(children)
	for change.Cursor < pages.Total && len(change.Loaded) < vacancies {
		position := change.Cursor / loops.PageRows
		if pages.List[position].Succeeded == loops.PageRows {
			change.Cursor = (position + 1) * loops.PageRows
			continue
		}
		rows, err := s.read(ctx, pages, position)
		if err != nil {
			return err
		}
		for _, row := range rows[change.Cursor%loops.PageRows:] {
			if len(change.Loaded) == vacancies {
				break
			}
			change.Cursor++
			if row.State != weirv1.RunState_RUN_STATE_SUCCEEDED && loops.Row(children, int(row.Index)) == nil {
				change.Loaded = append(change.Loaded, loops.Reset(row))
			}
		}
	}
	return nil
}

// evict writes the evictable rows to their pages.
func (s Store) evict(ctx context.Context, w stateview.WaitingLoop, change *weirv1.LoopChange) error {
	for remaining := w.Evictable; len(remaining) > 0; {
		position := remaining[0].Index / loops.PageRows
		rows, err := s.read(ctx, w.Step.Children.Pages, position)
		if err != nil {
			return err
		}
		for ; len(remaining) > 0 && remaining[0].Index/loops.PageRows == position; remaining = remaining[1:] {
			row := remaining[0]
			rows[row.Index%loops.PageRows] = row
			change.Evicted = append(change.Evicted, &weirv1.Child{Index: row.Index, RunId: row.RunId, State: row.State})
		}
		if change.Pages[position], err = s.write(ctx, rows); err != nil {
			return err
		}
	}
	return nil
}

// join computes the outputs of a complete loop. They go to the blob store like those of any step (O2).
func (s Store) join(ctx context.Context, w stateview.WaitingLoop, change *weirv1.LoopChange) error {
	children := w.Step.Children
	joiners := make(map[string]*loops.Joiner)
	for _, output := range children.Wanted {
		joiners[output] = loops.NewJoiner(children, output)
	}
	total := 0
	if len(joiners) > 0 {
		if err := s.Rows(ctx, children, 0, false, func(row *weirv1.Child) bool {
			total = 0
			for _, j := range joiners {
				j.Add(int(row.Index), row)
				total += j.Len()
			}
			return total <= maxListBytes
		}); err != nil {
			return err
		}
	}
	if total > maxListBytes {
		return fmt.Errorf("the outputs of all items exceed %d MiB; pass large values as files", maxListBytes>>20)
	}
	change.Joined, change.Outputs = true, make(map[string]string)
	budget := workflow.MaxInlineBytes
	for _, output := range slices.Sorted(maps.Keys(joiners)) {
		value := joiners[output].Value()
		if len(value) <= budget && slices.Contains(w.Inline, output[strings.LastIndexByte(output, '.')+1:]) {
			change.Outputs[output], budget = value, budget-len(value)
			continue
		}
		var err error
		if change.Outputs[output], err = s.objects.Pack(ctx, value); err != nil {
			return fmt.Errorf("store output %s: %w", output, classify(err))
		}
	}
	return nil
}

// Rows calls visit with each row of a loop of any size, in order and beginning at index start, until visit returns false.
// With onlyFailures, it visits only failed rows, and does not read pages without failures.
func (s Store) Rows(ctx context.Context, children *weirv1.Children, start int, onlyFailures bool, visit func(*weirv1.Child) bool) error {
	total := loops.Count(children).Total
	for index := start; index < total; {
		position := index / loops.PageRows
		var stored []*weirv1.Child
		if loops.IsLarge(children) && (!onlyFailures || children.Pages.List[position].Failed > 0) {
			var err error
			if stored, err = s.read(ctx, children.Pages, uint32(position)); err != nil {
				return err
			}
		}
		for ; index < min((position+1)*loops.PageRows, total); index++ {
			row := proto.CloneOf(loops.Row(children, index))
			if row == nil && stored != nil {
				row = stored[index%loops.PageRows]
			}
			if row == nil || (onlyFailures && !loops.IsFailure(row)) {
				continue
			}
			row.Index = uint32(index)
			if !visit(row) {
				return nil
			}
		}
	}
	return nil
}

func (s Store) read(ctx context.Context, pages *weirv1.LoopPages, position uint32) ([]*weirv1.Child, error) {
	page, first := pages.List[position], position*loops.PageRows
	var decoded weirv1.LoopRows
	content, err := s.objects.Get(ctx, page.Digest, int64(page.Bytes))
	if err == nil && (proto.Unmarshal(content, &decoded) != nil || len(decoded.Rows) != int(min(pages.Total-first, loops.PageRows))) {
		err = cas.ErrDamaged
	}
	if errors.Is(err, blob.ErrNotFound) { // The cluster was restored from a backup older than the retention period.
		return nil, fmt.Errorf("the items from %d on are no longer in the blob store; start the loop again with 'weir run retry' and --step", first)
	}
	if err != nil {
		return nil, fmt.Errorf("read the items from %d on: %w", first, classify(err))
	}
	return decoded.Rows, nil
}

// write stores a page. It lists the objects that its rows reference, which protects them from the garbage collector.
func (s Store) write(ctx context.Context, rows []*weirv1.Child) (*weirv1.LoopPage, error) {
	page := new(weirv1.LoopPage)
	for _, row := range rows {
		if row.State == weirv1.RunState_RUN_STATE_SUCCEEDED {
			page.Succeeded++
		} else if loops.IsFailure(row) {
			page.Failed++
		}
	}
	content, err := proto.MarshalOptions{Deterministic: true}.Marshal(&weirv1.LoopRows{Rows: rows})
	if err != nil {
		return nil, err
	}
	ref, err := s.objects.Put(ctx, content, referencesOf(rows)...)
	if err != nil {
		return nil, fmt.Errorf("store the items from %d on: %w", rows[0].Index, classify(err))
	}
	page.Digest, page.Bytes = ref.Digest, uint64(ref.Bytes)
	return page, nil
}

func referencesOf(rows []*weirv1.Child) (digests []string) {
	add := func(value string) {
		if strings.ContainsAny(value, `{"`) { // The common values are numbers.
			found, _ := cas.References(value) // A value that is not JSON references nothing.
			digests = append(digests, found...)
		}
	}
	for _, row := range rows {
		add(row.Each)
		for _, value := range row.Outputs {
			add(value)
		}
	}
	slices.Sort(digests)
	return slices.Compact(digests)
}
