package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestPipelineKeepsTheOrderOfItemsAndErrors(t *testing.T) {
	const items = 40
	errLast := errors.New("after the last item")
	for _, threads := range []int{1, 2, 7} {
		for _, firstBad := range []int{0, 13, items} {
			synctest.Test(t, func(t *testing.T) {
				produce := func(_ context.Context, send func(int) error) error {
					for i := range items {
						if err := send(i); err != nil {
							return err
						}
					}
					return errLast
				}
				process := func(_ context.Context, i int) error {
					time.Sleep(time.Duration(items-i) * time.Second) // Later items finish first.
					if i >= firstBad {
						return fmt.Errorf("item %d", i)
					}
					return nil
				}
				var got []int
				err := inOrder(t.Context(), threads, produce, func() func(context.Context, int) error { return process }, func(i int) error {
					got = append(got, i)
					return nil
				})
				want := errLast
				if firstBad < items {
					want = fmt.Errorf("item %d", firstBad)
				}
				if fmt.Sprint(err) != want.Error() || !slices.Equal(got, appendRange(nil, 0, firstBad)) {
					t.Errorf("%d threads: got %v and %v, want %d items and %v", threads, got, err, firstBad, want)
				}
			})
		}
	}
}
