package runner

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/devcluster"
	"github.com/weir-ml/weir/cmd/weir/internal/drill"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/fault/inject"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/text/glob"
	"github.com/weir-ml/weir/internal/wait"
)

// localCluster is a cluster started for a drill, whose agents and coordinators may be targeted too.
type localCluster struct {
	dir string
}

// runOnLocalCluster starts a cluster on this machine, runs the drill on it, and checks for leftovers after shutdown.
func (r *runner) runOnLocalCluster(ctx context.Context, run drillFunc) (result *drill.Result, err error) {
	dir, err := os.MkdirTemp("", "weir-drill-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	for _, name := range []string{"tmp", "faults"} {
		if err := os.Mkdir(filepath.Join(dir, name), 0o700); err != nil {
			return nil, err
		}
	}
	fmt.Fprintf(r.Log, "starting a cluster with %s\n", humanize.Amount(r.Plan.Nodes, "node"))
	options := devcluster.Options{
		Directory: filepath.Join(dir, "cluster"), Nodes: r.Plan.Nodes, Faults: filepath.Join(dir, "faults"),
		Environment: []string{"TMPDIR=" + filepath.Join(dir, "tmp")}, Temporary: dir,
	}
	defer devcluster.KillLeftovers(options.Directory)
	r.cluster = &localCluster{dir: dir}
	r.awaiting = "the cluster to start"
	err = devcluster.With(ctx, options, func(ctx context.Context, client weirv1.ControlClient) error {
		if err := awaitNodes(ctx, client, r.Plan.Nodes); err != nil {
			return err
		}
		r.client = client
		result, err = run(ctx)
		return err
	})
	if err != nil || len(result.Verdicts) == 0 {
		return result, err
	}
	for _, leftover := range r.cluster.leftovers() {
		last := &result.Verdicts[len(result.Verdicts)-1]
		last.Violations = append(last.Violations, "not cleaned up: "+leftover)
	}
	return result, nil
}

// awaitNodes waits until the given number of nodes is connected.
func awaitNodes(ctx context.Context, client weirv1.ControlClient, nodes int) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		response, err := client.ListNodes(ctx, &weirv1.ListNodesRequest{})
		if err != nil {
			return err
		}
		connected := 0
		for _, node := range response.GetNodes() {
			if node.GetConnected() {
				connected++
			}
		}
		if connected >= nodes {
			return nil
		}
		if !wait.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("only %d of %d nodes connected", connected, nodes)
		}
	}
}

// inject sends a fault to an agent or a coordinator.
func (c *localCluster) inject(ctx context.Context, client weirv1.ControlClient, f drill.Fault, step *weirv1.Step) error {
	name := devcluster.AgentName(f.Index)
	for _, task := range step.GetTasks() {
		if f.Host && task.GetRole() == weirv1.Role_ROLE_WORKER && task.GetIndex() == 0 {
			name = task.GetNode()
		}
	}
	if f.Role == fault.Coordinator {
		name = fmt.Sprintf("c%d", f.Index+1)
		if f.Leader {
			response, err := client.GetCluster(ctx, &weirv1.GetClusterRequest{})
			if err != nil {
				return err
			}
			i := slices.IndexFunc(response.GetCoordinators(), (*weirv1.Coordinator).GetLeader)
			name = response.GetCoordinators()[max(i, 0)].GetId()
		}
	}
	return c.send(name, f.Fault)
}

// send writes the fault file of the named agent or coordinator.
func (c *localCluster) send(name string, planned fault.Fault) error {
	planned.Version = 0 // The version refers to the training job, and the fault is already due.
	return atomicfile.Replace(filepath.Join(c.dir, "faults", name), []byte(planned.String()))
}

// hits returns the faults that fired in agents and coordinators since the given time.
func (c *localCluster) hits(since time.Time) (hits []drill.Hit) {
	for _, path := range glob.In(c.dir, "cluster/logs/*.log") {
		file, err := os.Open(path)
		if err != nil {
			continue
		}
		name := strings.TrimSuffix(filepath.Base(path), ".log")
		for lines := bufio.NewScanner(file); lines.Scan(); {
			event, ok := fault.ParseEvent(lines.Text())
			if !ok || event.At.Before(since) {
				continue
			}
			hit := drill.Hit{Fault: drill.Fault{Role: fault.Coordinator, Fault: event.Fault}, At: event.At}
			if _, err := fmt.Sscanf(name, "c%d", &hit.Fault.Index); err == nil {
				hit.Fault.Index--
			} else {
				hit.Fault.Role, hit.Node = fault.Agent, name
				for i := range 16 {
					if devcluster.AgentName(i) == name {
						hit.Fault.Index = i
					}
				}
			}
			hits = append(hits, hit)
		}
		file.Close()
	}
	return hits
}

// failedFault returns an error if an agent or coordinator has logged that a fault did not have its effect.
func (c *localCluster) failedFault() error {
	for _, path := range glob.In(c.dir, "cluster/logs/*.log") {
		log, _ := os.ReadFile(path) // As in hits, an unreadable log has no events.
		if reason, failed := inject.ParseFailure(string(log)); failed {
			return faultError(strings.TrimSuffix(filepath.Base(path), ".log"), reason)
		}
	}
	return nil
}

// faultError reports a fault that did not have its effect, and therefore tested nothing.
func faultError(process, reason string) error {
	return exitcode.Usagef("cannot inject a fault into %s: %s", process, reason)
}

// awaitFaultsEnd waits until all faults that fired since the given time have ended. An agent or coordinator that stays
// frozen after the job ends would disturb the next job or be reported as a leftover.
func (r *runner) awaitFaultsEnd(ctx context.Context, since time.Time) error {
	if r.cluster == nil {
		return nil
	}
	for _, hit := range r.cluster.hits(since) {
		r.awaiting = fmt.Sprintf("the fault '%s' to end", hit.Fault)
		if !wait.Sleep(ctx, time.Until(hit.At.Add(hit.Fault.For))) {
			return ctx.Err()
		}
	}
	return r.cluster.failedFault()
}

// leftovers lists the processes and temporary files that remain after the cluster has shut down.
func (c *localCluster) leftovers() (found []string) {
	entries, _ := os.ReadDir(filepath.Join(c.dir, "tmp")) // A private directory that the drill created.
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), "torchinductor_") { // PyTorch keeps its compiler cache in $TMPDIR.
			found = append(found, "temporary file "+entry.Name())
		}
	}
	const exitTimeout = 5 * time.Second
	for deadline := time.Now().Add(exitTimeout); ; time.Sleep(20 * time.Millisecond) { // Killed processes take a moment to exit.
		processes := c.processes()
		if len(processes) == 0 || time.Now().After(deadline) {
			return append(found, processes...)
		}
	}
}

// processes returns the command lines of the processes whose environment mentions the cluster's directory. It finds
// none on systems without /proc.
func (c *localCluster) processes() (found []string) {
	procDirs, _ := filepath.Glob("/proc/[0-9]*") // The pattern is valid.
	for _, procDir := range procDirs {
		environment, err := os.ReadFile(filepath.Join(procDir, "environ"))
		if err != nil || !strings.Contains(string(environment), c.dir) {
			continue
		}
		if command, err := os.ReadFile(filepath.Join(procDir, "cmdline")); err == nil && len(command) > 0 {
			found = append(found, "process "+filepath.Base(procDir)+": "+strings.ReplaceAll(string(command), "\x00", " "))
		}
	}
	return found
}

// stallWatch detects stalls of the host itself, which are excluded from recovery times.
type stallWatch struct {
	stop func()

	mu     sync.Mutex // guards stalls
	stalls []drill.Interval
}

func watchStalls() *stallWatch {
	job := &stallWatch{}
	end := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		const tick, threshold = 5 * time.Millisecond, 15 * time.Millisecond
		for last := time.Now(); ; {
			select {
			case <-end:
				return
			case <-time.After(tick):
			}
			now := time.Now()
			if now.Sub(last) > threshold {
				job.mu.Lock()
				job.stalls = append(job.stalls, drill.Interval{From: last.Add(tick), To: now})
				job.mu.Unlock()
			}
			last = now
		}
	})
	job.stop = func() { close(end); wg.Wait() }
	return job
}

func (w *stallWatch) since(start time.Time) (stalls []drill.Interval) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, stall := range w.stalls {
		if stall.To.After(start) {
			stalls = append(stalls, stall)
		}
	}
	return stalls
}
