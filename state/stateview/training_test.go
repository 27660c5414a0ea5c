package stateview

import (
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestProfileJobDescribesAPipeline(t *testing.T) {
	job := ProfileJob(&weirv1.Step{Config: `{"replicas": 2, "accumulate": 2, "model_parallel": {"shards": 3, "split": "pipeline", "micro_batches": 5}}`})
	if job.Replicas != 2 || job.Shards != 3 || job.MicroBatches != 10 || !job.IsModelParallel {
		t.Errorf("got %+v", job)
	}
}
