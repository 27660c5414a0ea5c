package loops

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const (
	// The leader refills the window to maxPending rows that have not started once fewer than minPending are left.
	// Finished rows leave in the same entry, so the window stays bounded while the blob store is unavailable.
	minPending, maxPending = 64, 256
	// A loop queues minQueued child runs plus one per running child, up to maxQueued. The queue thus grows exponentially
	// on an idle cluster, and stays short on a full one.
	minQueued, maxQueued = 32, 256
	// MaxConcurrent is the default of at_most in a large loop.
	MaxConcurrent = 1000
	// KeptFailures is the number of failed rows that stay in the window, to explain a failure without reading pages.
	KeptFailures = 10
)

// HasCapacity reports whether the concurrency limit of a large loop allows another child run.
func HasCapacity(children *weirv1.Children) bool {
	return Count(children).Running < cmp.Or(int(children.AtMost), MaxConcurrent)
}

// Open returns the indexes of the items of a large loop whose runs should be created now. It returns none until half the
// queued runs have started, so that one entry creates many.
func Open(children *weirv1.Children) (indexes []int) {
	started, queued := 0, 0
	for _, row := range children.List {
		if row.State == running && row.Queued {
			queued++
		} else if row.State == running {
			started++
		}
	}
	lookahead := min(minQueued+started, maxQueued)
	if queued > lookahead/2 {
		return nil
	}
	free := min(lookahead-queued, cmp.Or(int(children.AtMost), MaxConcurrent)-started-queued)
	for _, row := range children.List {
		if row.State == pending && len(indexes) < free {
			indexes = append(indexes, int(row.Index))
		}
	}
	return indexes
}

// IsStored reports whether the leader has written the pages of a large loop.
func IsStored(children *weirv1.Children) bool { return children.GetPages().GetTotal() > 0 }

// IsComplete reports whether all items of a large loop have finished.
func IsComplete(children *weirv1.Children) bool {
	return IsStored(children) && children.Pages.Cursor == children.Pages.Total &&
		!slices.ContainsFunc(children.List, func(row *weirv1.Child) bool { return !IsFinished(row) })
}

// Vacancies returns how many rows the leader should load into the window.
func Vacancies(children *weirv1.Children) int {
	waiting := 0
	for _, row := range children.List {
		if row.State == pending {
			waiting++
		}
	}
	if waiting >= minPending || children.Pages.Cursor == children.Pages.Total {
		return 0
	}
	return maxPending - waiting
}

// NeedsChange reports whether an active loop is waiting for a LoopChange: for its pages, more rows, or its outputs.
func NeedsChange(children *weirv1.Children) bool {
	return IsLarge(children) && (!IsStored(children) || Vacancies(children) > 0 || IsComplete(children))
}

// Evictable returns the rows that may leave the window: the finished ones, except for the row at position best, if any,
// and the first failures. Rows from the cursor on stay too, because a failed one would be loaded again.
func Evictable(children *weirv1.Children, best int) (rows []*weirv1.Child) {
	failures := 0
	for i, row := range children.List {
		if IsFailure(row) {
			failures++
			if failures <= KeptFailures {
				continue
			}
		}
		if IsFinished(row) && i != best && row.Index < children.Pages.Cursor {
			rows = append(rows, row)
		}
	}
	return rows
}

// Reset returns a row that is ready to start. It keeps the run of an earlier attempt, which can then be resumed.
func Reset(row *weirv1.Child) *weirv1.Child {
	return &weirv1.Child{State: pending, Index: row.Index, Each: row.Each, RunId: row.RunId, Number: row.Number}
}

// Reopen returns the window and the pages with which a large loop retries the items that have not succeeded.
func Reopen(children *weirv1.Children) ([]*weirv1.Child, *weirv1.LoopPages) {
	rows := slices.Clone(children.List)
	for i, row := range rows {
		if row.State != succeeded {
			rows[i] = Reset(row)
		}
	}
	pages := proto.CloneOf(children.Pages)
	pages.Cursor, pages.Failed, pages.Revision = 0, 0, 0
	return rows, pages
}

// NumPages returns the number of pages for total items.
func NumPages(total int) int { return (total + PageRows - 1) / PageRows }

// Apply moves rows in and out of the window. It changes nothing if the change does not fit the loop.
func Apply(children *weirv1.Children, change *weirv1.LoopChange) error {
	if err := check(children, change); err != nil {
		return err
	}
	pages := children.Pages
	pages.Revision++
	if !IsStored(children) {
		pages.Total, pages.Grid = change.Total, change.Grid
		pages.List = make([]*weirv1.LoopPage, NumPages(int(change.Total)))
	}
	for position, page := range change.Pages {
		pages.List[position] = page
	}
	evicted := make(map[uint32]bool, len(change.Evicted))
	for _, row := range change.Evicted {
		evicted[row.Index] = true
		if row.State == succeeded {
			pages.Succeeded++
		} else {
			pages.Failed++
		}
	}
	rows := slices.DeleteFunc(children.List, func(row *weirv1.Child) bool { return evicted[row.Index] })
	children.List = append(rows, change.Loaded...)
	pages.Cursor = change.Cursor
	slices.SortFunc(children.List, func(a, b *weirv1.Child) int { return cmp.Compare(a.Index, b.Index) })
	return nil
}

func check(children *weirv1.Children, change *weirv1.LoopChange) error {
	pages := children.Pages
	total := cmp.Or(pages.Total, change.Total)
	switch {
	case change.Revision != pages.Revision:
		return errors.New("the window has moved")
	case total > MaxItems || change.Cursor < pages.Cursor || change.Cursor > total:
		return fmt.Errorf("cursor %d is invalid for %d items", change.Cursor, total)
	case !IsStored(children) && len(change.Pages) != NumPages(int(total)):
		return fmt.Errorf("got %d pages for %d items", len(change.Pages), total)
	}
	for position, page := range change.Pages {
		if page == nil || int(position) >= NumPages(int(total)) {
			return errors.New("a page is empty or out of range")
		}
	}
	for i, row := range change.Evicted {
		current := Row(children, int(row.GetIndex()))
		if current == nil || !IsFinished(current) || current.State != row.GetState() || current.RunId != row.GetRunId() ||
			(i > 0 && row.Index <= change.Evicted[i-1].Index) {
			return fmt.Errorf("item %d has changed", row.GetIndex())
		}
	}
	next := pages.Cursor
	for _, row := range change.Loaded {
		if row.GetState() != pending || row.Index < next || row.Index >= change.Cursor || Row(children, int(row.Index)) != nil {
			return fmt.Errorf("item %d cannot be loaded", row.GetIndex())
		}
		next = row.Index + 1
	}
	return nil
}
