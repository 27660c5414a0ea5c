package retention

import (
	"fmt"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestSweepNoticesThatACommandHasStartedOver(t *testing.T) {
	saved := func(attempt int, versions ...uint64) (list []*weirv1.Checkpoint) {
		for _, version := range versions {
			list = append(list, &weirv1.Checkpoint{Version: version, Manifest: fmt.Sprint(version, "-", attempt)})
		}
		return list
	}
	for want, lists := range map[bool][][]*weirv1.Checkpoint{
		false: {saved(1, 4, 5), saved(1, 5, 6), saved(2, 8, 9)},
		true:  {nil, saved(2, 1), saved(2, 5, 6)},
	} {
		for _, current := range lists {
			if got := isRenumbered(saved(1, 4, 5), current); got != want {
				t.Errorf("%v: got %t", current, got)
			}
		}
	}
}
