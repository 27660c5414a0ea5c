package jobgen

import (
	"cmp"
	cryptorand "crypto/rand"
	"regexp"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/runview"
)

// Disturbances act on a cluster with one node.
type Disturbances struct {
	// Kill kills the first worker of the step named train.
	Kill func()
	// Preempt submits urgent work that needs the whole node.
	Preempt func()
	// MaxWorkers, unless it is 0, limits the workers to which the job is scaled.
	MaxWorkers int
}

// needsProcesses matches the options with which a job is not hosted.
var needsProcesses = regexp.MustCompile(`train\.(workers|servers|mode|model_parallel|codec|transfer_precision|double_after):|split\.follow`)

// Hostable returns a copy of a job without the options that need separate processes.
func (j *Job) Hostable() *Job {
	hostable := *j
	hostable.options = slices.DeleteFunc(slices.Clone(j.options), func(o option) bool { return needsProcesses.MatchString(string(o)) })
	return &hostable
}

// CheckHosted runs a Hostable job in separate processes, and then with the default ones on a cluster with one node. It kills, preempts
// and scales the second run at its checkpoints. Both must have the same result, or explain their failure in the same words.
func (c Cluster) CheckHosted(t *testing.T, job *Job, d Disturbances) {
	t.Log(job.Workflow())
	tr := &trial{Cluster: c, t: t, job: job, random: job.Random("hosted")}
	tr.upload()
	separate := proto.CloneOf(tr.request)
	separate.Settings = map[string]string{"train.workers": "1"}
	tr.original = tr.finish(tr.submit(separate))
	tr.inspectOriginal()

	request := proto.CloneOf(tr.request)
	request.Settings = map[string]string{"train.checkpoint_every": pick(tr.random, "1", "2", "5")}
	id := tr.submit(request)
	scale := func() {
		l := tr.drawLayout()
		l.workers = min(l.workers, cmp.Or(d.MaxWorkers, l.workers))
		// The run may have ended.
		_, _ = tr.Control.ScaleRun(t.Context(), &weirv1.ScaleRunRequest{
			RequestId: cryptorand.Text(), Run: id, Step: "train", Workers: uint32(l.workers), Servers: uint32(l.servers),
		})
	}
	plan := []func(){pick(tr.random, d.Kill, d.Preempt), pick(tr.random, d.Kill, d.Preempt, scale), pick(tr.random, d.Kill, scale)}
	disturbedAt, wasHosted := uint64(0), false
	tr.watch(id, func(run *weirv1.Run) {
		step := runview.Step(run, "train")
		wasHosted = wasHosted || step.GetHosting() != nil
		if version := step.GetCheckpoint().GetVersion(); version > disturbedAt && len(plan) > 0 {
			plan[0]()
			plan, disturbedAt = plan[1:], version
		}
	})
	run := tr.finish(id)
	if !wasHosted {
		t.Fatalf("the job was not hosted\n%s", describe(run))
	}
	tr.compare("the hosted run", run, tr.original)
	if got, want := run.GetFailure().GetTask().GetExit().GetMessage(), tr.original.GetFailure().GetTask().GetExit().GetMessage(); got != want {
		t.Fatalf("the hosted run failed with %q, and the other with %q", got, want)
	}
}
