package cluster_test

import (
	"math"
	"slices"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
)

// US3
func TestQueueHistorySurvivesALeaderChange(t *testing.T) {
	t.Parallel()
	withCluster(t, 3, []uint32{2}, func(c *cluster, client *control.Client, _ []*launcher) {
		t := c.t
		run := c.submitAs(client, "ann", sleepSpec(2, 1.5, 25*time.Second))
		c.queueTime(client, run)
		time.Sleep(20 * time.Second)
		c.stop(c.leader())
		time.Sleep(20 * time.Second)
		history, err := client.Control().GetQueueUsage(t.Context(), &weirv1.GetQueueUsageRequest{})
		if err != nil {
			t.Fatal(err)
		}
		// The second interval is within the first step, and the last one belongs to the new leader.
		for i, want := range map[int][]float64{1: {1, 1, 1.5, 1.5, 0.5}, len(history.Times) - 1: {0, 0, 0, 0, 2}} {
			got := []float64{history.Waiting[i], history.Running[i], history.Requested.CpuCores[i], history.Reserved.CpuCores[i], history.Free.CpuCores[i]}
			if !slices.Equal(got, want) {
				t.Errorf("interval %d: waiting, running, and requested, reserved and free CPU = %v, want %v", i, got, want)
			}
		}
		waits := slices.DeleteFunc(history.MaxWaitSeconds, math.IsNaN)
		if len(waits) != 2 || waits[0] > 1 || math.Abs(waits[1]-25) > 1 {
			t.Errorf("wait times = %v, want about 0 and 25 s", waits)
		}

		// These tasks are not real processes, so nothing measures them.
		usage, err := client.Control().GetRunUsage(t.Context(), &weirv1.GetRunUsageRequest{Run: run.Id, Step: "s1"})
		if p := usage.GetProcesses(); err != nil || len(p) != 1 || p[0].Reserved.CpuMillis != 1500 || p[0].CpuSeconds != nil || p[0].PeakMemoryBytes != nil {
			t.Errorf("usage = %v, %v; want one process that was not measured", usage, err)
		}
	})
}
