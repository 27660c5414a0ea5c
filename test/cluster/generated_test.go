package cluster_test

import (
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/test/internal/jobgen"
)

// The soak runs all jobs of a seed, and so every pair of options.
func TestGeneratedJobs(t *testing.T) {
	t.Parallel()
	checkGenerated(t, jobgen.Sample(t, soak.Size(budget.Size(1, 4), math.MaxInt), jobgen.InProcess...))
}

// Shards and validation add the waits that the simulator does not model. test/mutation plants hangs in them.
func TestGeneratedJobsWithMoreWaits(t *testing.T) {
	soak.Only(t)
	jobs, _ := jobgen.Generate(jobgen.Network, 1)
	checkGenerated(t, slices.DeleteFunc(jobs, func(job *jobgen.Job) bool {
		hasSpikes := job.Has("data.spike") || job.Has("data.overflow")
		return !job.Has("train.model_parallel") && !(job.Has("train.validation") && hasSpikes)
	}))
}

func checkGenerated(t *testing.T, jobs []*jobgen.Job) {
	if len(jobs) == 0 {
		t.Fatal("no job was selected")
	}
	for _, job := range jobs {
		t.Run(job.Name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newBusyCluster(t, func(task *weirv1.TaskSpec) disturbance {
					_, slot, _ := strings.Cut(task.TaskId, "/") // The id of the run is random.
					random := job.Random(slot + task.Fault)
					draw := func() time.Duration { return time.Duration(random.IntN(2)*random.IntN(60)) * time.Millisecond }
					return disturbance{orderLag: draw(), storeLatency: draw()}
				})
				jobgen.Cluster{Control: c.client(secret).Control(), Timeout: 2 * time.Minute}.Check(t, job)
			})
		})
	}
}
