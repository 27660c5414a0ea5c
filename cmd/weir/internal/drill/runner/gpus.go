package runner

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/drill"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/state/proc"
	"github.com/weir-ml/weir/state/runview"
)

//go:embed gpujobs/*.py gpujobs/jobs.yaml
var gpuJobs embed.FS

// gpuJobTimeout bounds all runs of one job of CheckGPUs (DR5).
const gpuJobTimeout = 10 * time.Minute

// CheckGPUs drills a module, a custom loop, a gang and two reproducible scripts on the free GPUs of a node. The name of the node
// may be empty if only one has GPUs. It chooses the cluster as Run does, and ignores the file and the plan of the options.
func CheckGPUs(ctx context.Context, o Options, node string) (*drill.GPUReport, error) {
	dir, err := os.MkdirTemp("", "weir-gpus-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if o.File, err = writeGPUJobs(dir); err != nil {
		return nil, err
	}
	o.Plan = &drill.Plan{Nodes: 1}
	r := &runner{Options: o}
	var report *drill.GPUReport
	_, err = r.connect(ctx, func(ctx context.Context) (_ *drill.Result, err error) {
		report, err = r.checkGPUs(ctx, node)
		return new(drill.Result), err
	})
	return report, err
}

// writeGPUJobs writes the jobs and their data below dir, and returns the path of the workflow.
func writeGPUJobs(dir string) (string, error) {
	if err := os.CopyFS(dir, gpuJobs); err != nil {
		return "", err
	}
	data := []byte("a,b,y\n")
	for i := range 1200 {
		a, b := float64(i%37)/37, float64(i%41)/41
		data = fmt.Appendf(data, "%.3f,%.3f,%d\n", a, b, int(a+b))
	}
	dir = filepath.Join(dir, "gpujobs")
	return filepath.Join(dir, "jobs.yaml"), os.WriteFile(filepath.Join(dir, "data.csv"), data, 0o600)
}

// selectGPUNode returns a report without jobs for the node with the given name, or else for the only one with GPUs.
func selectGPUNode(nodes []*weirv1.Node, name string) (*drill.GPUReport, error) {
	var selected *weirv1.Node
	var names []string
	for _, node := range nodes {
		if node.GetCapacity().GetGpus() == 0 || proc.IsEvacuating(node) || node.Quarantined {
			continue
		}
		names = append(names, node.Name)
		if name == "" || name == node.Name {
			selected = node
		}
	}
	switch {
	case len(names) == 0:
		return nil, exitcode.Usagef("no node with GPUs accepts work; check the driver with nvidia-smi, and the nodes with 'weir node ls'")
	case selected == nil || (name == "" && len(names) > 1):
		return nil, exitcode.Usagef("name a node that has GPUs and accepts work: %s", strings.Join(names, ", "))
	}
	all := int(selected.Capacity.Gpus)
	free := all - int(selected.Used.GetGpus()) - len(selected.WithheldGpus)
	if selected.Largest != nil { // The node stands for all machines of an external scheduler.
		free = min(free, int(selected.Largest.Gpus))
	}
	if free < 1 {
		return nil, exitcode.Usagef("node %s: all GPUs are in use or withheld; see 'weir node ls'", selected.Name)
	}
	return &drill.GPUReport{Node: selected.Name, Version: selected.Version, GPUs: all, Tested: free}, nil
}

// gpuPlans returns the drills of the workflow's jobs. The gangs have a rank on each GPU. The plans set no limit on the time
// of a recovery, which is mostly the start of CUDA.
func gpuPlans(workflow, node string, gpus int) []*drill.Plan {
	plan := func(step string, kill drill.Fault, setting string, value int) *drill.Plan {
		return &drill.Plan{
			Workflow: workflow, Step: step, Faults: []drill.Fault{kill}, Expect: drill.Expect{Repeated: 1},
			Set: map[string]any{step + ".where": map[string]string{"name": node}, step + "." + setting: value},
		}
	}
	killWorker := drill.Fault{Role: fault.Worker, Process: 1, Fault: fault.Fault{Kind: fault.Kill, Point: fault.Published, Version: 10}}
	killRank := drill.Fault{Role: fault.Command, Index: gpus - 1, Fault: fault.Fault{Kind: fault.Kill, Point: fault.Running, Version: 1}}
	killOnly := killRank
	killOnly.Index = 0
	return []*drill.Plan{
		plan("module", killWorker, "resources.gpus", min(gpus, 2)),
		plan("loop", killWorker, "resources.gpus", min(gpus, 2)),
		plan("gang", killRank, "processes", gpus),
		plan("script", killRank, "processes", gpus),
		plan("devices", killOnly, "resources.gpus", gpus),
	}
}

func (r *runner) checkGPUs(ctx context.Context, node string) (*drill.GPUReport, error) {
	response, err := r.client.ListNodes(ctx, &weirv1.ListNodesRequest{})
	if err != nil {
		return nil, err
	}
	report, err := selectGPUNode(response.GetNodes(), node)
	if err != nil {
		return nil, err
	}
	for _, plan := range gpuPlans(r.File, report.Node, report.Tested) {
		fmt.Fprintf(r.Log, "training the job %s on %s, without faults and with a kill\n", plan.Step, report.Node)
		r.forPlan(plan).checkGPUJob(ctx, report)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	return report, nil
}

// forPlan returns a runner on the same cluster. It logs nothing, because a drill's advice is for the author of its plan.
func (r *runner) forPlan(plan *drill.Plan) *runner {
	other := &runner{Options: r.Options, client: r.client, cluster: r.cluster}
	other.Plan, other.Log = plan, io.Discard
	return other
}

// checkGPUJob runs the plan and adds the result to the report. An error is a result too, and the other jobs still run.
func (r *runner) checkGPUJob(ctx context.Context, report *drill.GPUReport) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer time.AfterFunc(gpuJobTimeout, func() { cancel(errTimedOut) }).Stop()

	var runs []*weirv1.Run
	r.onRunEnd = func(run *weirv1.Run) { runs = append(runs, run) }
	job := drill.GPUJob{Name: r.Plan.Step}
	result, err := r.run(ctx)
	if err == nil {
		job.CleanDigest, job.Digest = result.Clean, result.Report().Digest
		_ = json.Unmarshal([]byte(result.CleanOutputs["software"]), &report.Software) // Only one job has each of these outputs.
		_ = json.Unmarshal([]byte(result.CleanOutputs["not_run"]), &job.NotRun)
		job.Problems, err = r.diagnoseGPUJob(ctx, result)
	}
	if errors.Is(context.Cause(ctx), errTimedOut) {
		err = fmt.Errorf("%w after %v while waiting for %s", errTimedOut, gpuJobTimeout, r.awaiting)
	}
	if err != nil {
		job.Problems = append(job.Problems, err.Error())
	}
	for _, run := range runs {
		job.Runs = append(job.Runs, run.GetNumber())
		if runview.Step(run, job.Name).GetNotExact() != nil && len(job.Problems) == 0 {
			job.Problems = append(job.Problems, fmt.Sprintf("run %d did not resume exactly; see 'weir run show %[1]d'", run.GetNumber()))
		}
		for _, gpu := range run.GetExcludedGpus() { // The run may have recovered, but the node has not passed.
			job.Problems = append(job.Problems, fmt.Sprintf("run %d had a hardware error in a process on GPU %s", run.GetNumber(), gpu.Id))
		}
	}
	report.Jobs = append(report.Jobs, job)
}

// diagnoseGPUJob returns the problems of a drill. After a violation it runs the job without faults again, which separates
// nondeterministic computation from a faulty recovery.
func (r *runner) diagnoseGPUJob(ctx context.Context, result *drill.Result) ([]string, error) {
	violations := result.Violations()
	if len(violations) == 0 && result.Report().Faults == 0 {
		return []string{"the job finished before the kill, so its recovery was not tested; run the check again"}, nil
	}
	if len(violations) == 0 {
		return nil, nil
	}
	second, err := r.undisturbedDigest(ctx, result.Command)
	if err != nil || second == "" || second == result.Clean {
		return violations, err
	}
	return []string{fmt.Sprintf("two runs without any fault ended with the digests %.16s and %.16s, "+
		"so a kernel is nondeterministic or a GPU computes wrongly", result.Clean, second)}, nil
}

func (r *runner) undisturbedDigest(ctx context.Context, isCommand bool) (string, error) {
	if isCommand {
		job, err := r.runCommand(ctx, nil, 0)
		return job.observed.Digest(), err
	}
	observed, _, err := r.trainBaseline(ctx)
	return observed.Digest, err
}
