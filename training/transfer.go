package training

import "fmt"

const (
	// minLargeValues is the smallest model size at which a transfer takes longer than waking the goroutines that hide or
	// share the transfer.
	minLargeValues = 1 << 16
	// spareVectors is the number of model-sized vectors that must fit in a worker's memory besides its gradients. Only
	// then does the worker spend three of those vectors on overlap and a relay.
	spareVectors = 7
)

// Shape holds the properties of a job that determine how its workers transfer gradients.
type Shape struct {
	// Parameters is the length of the dense vector.
	Parameters                    int
	Replicas, Workers, Partitions int
	// HasTable is set for a model with embedding rows, which includes every model with a catalog.
	HasTable, HasTrees, IsScript, IsStream, IsSharded bool
	// IsAsync is set in the modes ssp and async, and IsLocal in the mode local.
	IsAsync, IsLocal bool
	// IsCompressed is set if the job has a codec, and Speculates if it sets speculate_after.
	IsCompressed, Speculates bool
}

// Choice reports whether an optimization is on and, if it is not, the reason. The reason completes the sentence "it is
// off, because …".
type Choice struct {
	On     bool
	WhyNot string
}

// Transfer is the plan for a job's gradients. The plan does not affect the result.
type Transfer struct {
	// Overlap pushes each partition while the backward pass continues (C8). Relay adds the gradients of a node before they
	// cross the network. Both take effect only toward servers on other nodes.
	Overlap, Relay Choice
	// Speculate computes the replicas of stragglers on workers that wait.
	Speculate Choice
	// StandsIn is set if workers finish a step on behalf of a lost one, instead of rejoining first.
	StandsIn bool
}

// obstacle is a condition that, if it applies, rules out an optimization.
type obstacle struct {
	applies bool
	reason  string
}

// unless returns a choice that is on unless an obstacle applies. The first obstacle that applies provides the reason.
func unless(obstacles ...obstacle) Choice {
	for _, o := range obstacles {
		if o.applies {
			return Choice{WhyNot: o.reason}
		}
	}
	return Choice{On: true}
}

// TransferBytes returns the memory that a worker with some replicas needs for overlap and local aggregation.
func TransferBytes(modelBytes int64, replicas int) int64 {
	return int64(spareVectors+replicas) * modelBytes
}

// PlanTransfer plans a job for workers with a limit of memory bytes each; 0 means no limit.
func PlanTransfer(job Shape, memory uint64) Transfer {
	workers := max(job.Workers, 1)
	perWorker := (job.Replicas + workers - 1) / workers
	lacks := func(vectors int) obstacle {
		needed := 4 * uint64(job.Parameters) * uint64(vectors)
		return obstacle{memory > 0 && memory < needed, fmt.Sprintf("its buffers do not fit; raise resources.memory to %dMiB", needed>>20+1)}
	}
	var (
		trees   = obstacle{job.HasTrees, "trees exchange histograms, not gradients"}
		sharded = obstacle{job.IsSharded, "the model is sharded by model_parallel"}
		async   = obstacle{job.IsAsync, "replicas do not wait for each other in this mode"}
		table   = obstacle{job.HasTable, "embedding rows differ between workers, and are final last"}
		small   = obstacle{job.Parameters < minLargeValues, fmt.Sprintf("it does not pay below %d parameters", minLargeValues)}
		tight   = lacks(spareVectors + perWorker)
	)
	standIn := unless(trees, sharded, async, obstacle{job.IsScript, "each replica of a script has its own process and data"})
	return Transfer{
		Overlap: unless(trees, sharded, async, table, small,
			obstacle{job.IsScript, "a script hands over its whole gradient at once"},
			obstacle{job.IsLocal, "mode local sends parameters, which are final only after a round"},
			obstacle{job.IsStream, "a stream decides on a checkpoint only after the computation"},
			obstacle{job.Partitions == 1, "there is only one partition; raise partitions"},
			tight),
		Relay: unless(trees, sharded, async, table, small,
			obstacle{job.IsCompressed, "a codec must see each gradient before any sum"},
			obstacle{job.Speculates, "with speculate_after, a straggler must not hold back the gradients of its neighbors"},
			tight),
		Speculate: unless(obstacle{!standIn.On, standIn.WhyNot}, obstacle{!job.Speculates, "speculate_after is not set"},
			lacks(2*(1+perWorker))), // A stand-in has parameters and gradients for itself and for a straggler.
		StandsIn: standIn.On,
	}
}
