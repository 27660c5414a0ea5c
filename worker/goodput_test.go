package worker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// The time ledger survives the failure of the lead worker.
func TestLedgerSurvivesLeadWorkerFailure(t *testing.T) {
	t.Run("at a checkpoint", func(t *testing.T) {
		testLeadWorkerFailure(t, func(report *weirv1.TaskReport) bool { return report.GetDigest().GetVersion() == 7 })
	})
	t.Run("before any metrics are stored", func(t *testing.T) {
		testLeadWorkerFailure(t, func(report *weirv1.TaskReport) bool { return report.GetProgress().GetVersion() == 1 })
	})
}

func testLeadWorkerFailure(t *testing.T, isFatal func(*weirv1.TaskReport) bool) {
	config := trainConfig(t)
	synctest.Test(t, func(t *testing.T) {
		g := newGang(t, config)
		g.network.SetLatency(time.Millisecond) // Otherwise the job may finish before the first digest.
		g.spec.StepStartedAt = timestamppb.Now()
		died := make(chan struct{})
		g.onReport = func(report *weirv1.TaskReport) {
			if isFatal(report) {
				g.workers[0].cancel()
				close(died)
			}
		}
		g.onProgress = g.onReport
		g.begin(2, 2)
		<-died
		g.workers[0].kill()
		time.Sleep(time.Minute)
		g.workers[0].result <- nil // for replaceWorker, which kills it again
		g.replaceWorker(0)
		g.wait()
		ledger := g.progress.GetLedger()
		if recovery := ledger.GetRecoverySeconds(); recovery < 60 || recovery > 61 || len(ledger.GetCauses()) == 0 || ledger.Causes[0].Text != "worker 0 dropped out" {
			t.Errorf("got ledger %v, want a minute of recovery caused by worker 0", ledger)
		}
	})
}
