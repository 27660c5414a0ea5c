package mutation

import "testing"

// hangMutants are waits that depend on the waiter (L11). The generated jobs must find them.
var hangMutants = map[string][]mutant{
	"hangs": {
		{
			"a refused worker waits for a newer assignment", "worker/assignment.go",
			"t.orders.awaitAssignment(ctx, nil)",
			"t.orders.awaitAssignment(ctx, t.assignment)",
			"test/cluster.TestGeneratedJobsWithMoreWaits",
		},
		{
			"a report waits behind that of a checkpoint", "coordinator/acks.go",
			"if number > cumulative {",
			"if false {",
			"test/cluster.TestGeneratedJobsWithMoreWaits",
		},
	},
}

func TestHangMutantsAreCaught(t *testing.T) { checkCaught(t, hangMutants) }
