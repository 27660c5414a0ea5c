package fork

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// reshardingEdition is the first edition whose runs keep their steps in a retry with other shards. The replicated state decides
// that, so it is final.
const reshardingEdition edition.Edition = 6

// sharding holds the facts that decide whether a job would have computed the same steps with other shards (G1).
type sharding struct {
	model.Parallel
	codec    string
	isModule bool
	clipNorm float64
	history  *workflow.Fork // nil unless the job is a fork
}

func shardingOf(c *workflow.TrainConfig) sharding {
	return sharding{
		Parallel: c.ModelParallel, codec: c.Codec, isModule: c.Model.Program != nil,
		clipNorm: c.ClipNorm, history: c.Fork,
	}
}

// canReshard reports whether a retry keeps the steps of a job with the given settings under a new value of model_parallel.
func canReshard(e edition.Edition, settings string, parallel json.RawMessage) bool {
	var job struct { // A TrainConfig cannot be decoded if its dataset is stored elsewhere.
		Parallel model.Parallel         `json:"model_parallel"`
		Model    struct{ Class string } `json:"model"`
		Codec    string                 `json:"codec"`
		ClipNorm float64                `json:"clip_norm"`
		Fork     *workflow.Fork         `json:"fork"`
	}
	var next model.Parallel
	if json.Unmarshal([]byte(settings), &job) != nil || json.Unmarshal(parallel, &next) != nil {
		return false
	}
	if !e.Has(reshardingEdition) {
		return withDefaults(job.Parallel) == withDefaults(next)
	}
	s := sharding{Parallel: job.Parallel, codec: job.Codec, isModule: job.Model.Class != "", clipNorm: job.ClipNorm, history: job.Fork}
	return s.checkChange(next) == nil
}

// checkChange returns an error unless the job's past is the same with other settings of model_parallel. Affecting
// depends on it, so allowing or refusing more requires a new log format.
func (s sharding) checkChange(next model.Parallel) error {
	before, after := withDefaults(s.Parallel), withDefaults(next)
	// A module computes other bits as a pipeline, but built-in layers may choose their split when they are first sharded.
	isFirstSplit := s.Split == "" && !s.isModule
	switch {
	case before == after:
		return nil
	case !isFirstSplit && (before.Split != after.Split || before.MicroBatches != after.MicroBatches):
		return errAltersPast("model_parallel, other than its shards,")
	case s.codec == "int8":
		return errRoundsDifferently("codec 'int8' rounds differently for each number of shards")
	case s.clips() && before.IsDivided() != after.IsDivided():
		return errRoundsDifferently("clip_norm rounds differently in a job without model parallelism")
	}
	return nil
}

// clips reports whether clip_norm applies to any step.
func (s sharding) clips() bool {
	hasLimit := func(p workflow.Phase) bool { return p.ClipNorm > 0 }
	return s.clipNorm > 0 || (s.history != nil && slices.ContainsFunc(s.history.Earlier, hasLimit))
}

const submitAgain = "submit a new run, or warm start from the model with 'from'"

func errRoundsDifferently(reason string) error {
	return fmt.Errorf("changing model_parallel.shards would alter the steps before the fork, because %s; %s", reason, submitAgain)
}

// withDefaults fills in the defaults, which the compiler does only for several shards.
func withDefaults(p model.Parallel) model.Parallel {
	return model.Parallel{
		Shards: max(p.Shards, 1), Split: cmp.Or(p.Split, model.SplitLayers), MicroBatches: cmp.Or(p.MicroBatches, model.DefaultMicroBatches),
	}
}
