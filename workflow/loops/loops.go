// Package loops keeps the rows of a loop, one per item: it counts them, applies the loop's failure limit, and joins their
// outputs into lists.
//
// A loop of at most a thousand items has all its rows in Children.list. A large loop has them in pages in the blob store,
// and Children.list is a window that holds only the rows in progress (U6 in workflow/DESIGN.md). Count and Row hide the
// difference.
//
// The package is pure. The replicated state machine calls it, so a change to any result needs a new rule of the log
// format.
package loops

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const (
	// MaxItems bounds the items of a large loop, because the state references each of its pages.
	MaxItems = 250_000
	// PageRows is the number of rows in each page but the last.
	PageRows = 1000
	// MaxValueBytes bounds the JSON of one value of a large loop, and with it the size of the window.
	MaxValueBytes = 16 << 10
)

const (
	pending   = weirv1.RunState_RUN_STATE_PENDING
	running   = weirv1.RunState_RUN_STATE_RUNNING
	succeeded = weirv1.RunState_RUN_STATE_SUCCEEDED
	failed    = weirv1.RunState_RUN_STATE_FAILED
	cancelled = weirv1.RunState_RUN_STATE_CANCELLED
)

// IsLarge reports whether the rows of a loop are in pages.
func IsLarge(children *weirv1.Children) bool { return children.GetPages() != nil }

// Row returns the row of an item, or nil if there is no such item or it is outside the window.
func Row(children *weirv1.Children, index int) *weirv1.Child {
	rows := children.GetList()
	found := index >= 0 && index < len(children.GetList())
	if IsLarge(children) {
		index, found = slices.BinarySearchFunc(rows, index, func(row *weirv1.Child, i int) int { return cmp.Compare(int(row.Index), i) })
	}
	if !found {
		return nil
	}
	return rows[index]
}

// IsFinished reports whether a row is in a final state.
func IsFinished(row *weirv1.Child) bool { return row.State != pending && row.State != running }

// IsFailure reports whether an item has failed, or was cancelled after its run was created.
func IsFailure(row *weirv1.Child) bool {
	return row.State == failed || (row.State == cancelled && row.RunId != "")
}

// Counts holds the number of a loop's items in each state. Items that are in none of these states have not started.
type Counts struct {
	Total, Running, Succeeded, Failed int
	// Cancelled covers only Children.list. Cancelled items that have left the window count as failed.
	Cancelled int
}

// Finished returns the number of items in a final state.
func (c Counts) Finished() int { return c.Succeeded + c.Failed + c.Cancelled }

// Count counts the child runs of a step. Its cost is bounded by the window.
func Count(children *weirv1.Children) Counts {
	c := Counts{Total: len(children.GetList())}
	if pages := children.GetPages(); pages != nil {
		c = Counts{Total: int(pages.Total), Succeeded: int(pages.Succeeded), Failed: int(pages.Failed)}
	}
	for _, row := range children.GetList() {
		switch row.State {
		case running:
			c.Running++
		case succeeded:
			c.Succeeded++
		case failed:
			c.Failed++
		case cancelled:
			c.Cancelled++
		}
	}
	return c
}

const million = 1_000_000

var limitPattern = regexp.MustCompile(`^(?:([0-9]{1,9})|([0-9]{1,3})(?:\.([0-9]{1,4}))? ?%)$`)

// ParseLimit parses a value of max_failures: a number of items such as 10, or a share such as 0.5%. It uses integers
// only, so that a share never loses an item to rounding.
func ParseLimit(text string) (*weirv1.FailureLimit, error) {
	parts := limitPattern.FindStringSubmatch(text)
	if parts != nil && parts[1] != "" {
		count, _ := strconv.Atoi(parts[1]) // The pattern allows only digits.
		return &weirv1.FailureLimit{Count: uint32(count)}, nil
	}
	if parts != nil {
		share, _ := strconv.Atoi(parts[2] + parts[3] + strings.Repeat("0", 4-len(parts[3]))) // as above
		if share <= million {
			return &weirv1.FailureLimit{PerMillion: uint32(share)}, nil
		}
	}
	return nil, fmt.Errorf("'max_failures' must be a number of items such as 10, or a share from 0%% to 100%% such as 0.5%%, got %.40q", text)
}

// Tolerated returns how many of total items may fail. A share is rounded down.
func Tolerated(limit *weirv1.FailureLimit, total int) int {
	return int(limit.GetCount()) + int(int64(total)*int64(limit.GetPerMillion())/million)
}
