package cluster_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestRemovedRunIsNotReportedAsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newRestoreCluster(t, 1)
		file := d.backUp()
		lost, removed := d.submitOne(), d.submitOne()
		orFatal(d.admin.Control().CancelRun(t.Context(), &weirv1.CancelRunRequest{Run: removed.Id}))(t)
		orFatal(d.removeRun(d.admin, removed.Id))(t)
		time.Sleep(2 * time.Second)
		d.destroy()
		if got, want := d.restore(file).LostRuns, []string{fmt.Sprintf("%d (x)", lost.Number)}; !slices.Equal(got, want) {
			t.Errorf("lost runs %q, want %q", got, want)
		}
	})
}
