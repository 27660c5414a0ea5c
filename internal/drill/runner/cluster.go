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
	"github.com/weir-ml/weir/internal/devcluster"
	"github.com/weir-ml/weir/internal/drill"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/glob"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/humanize"
)

// localCluster is started for a drill and may be broken by it.
type localCluster struct {
	folder string
}

// runOnLocalCluster starts a cluster on this machine, drills there, and looks what is left over when it has ended.
func runOnLocalCluster(ctx context.Context, o Options) (result *drill.Result, err error) {
	folder, err := os.MkdirTemp("", "weir-drill-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(folder)
	for _, name := range []string{"tmp", "faults"} {
		if err := os.Mkdir(filepath.Join(folder, name), 0o700); err != nil {
			return nil, err
		}
	}
	fmt.Fprintf(o.Log, "starting a cluster with %s\n", humanize.Amount(o.Plan.Nodes, "node"))
	options := devcluster.Options{
		Directory: filepath.Join(folder, "cluster"), Nodes: o.Plan.Nodes, Faults: filepath.Join(folder, "faults"),
		Environment: []string{"TMPDIR=" + filepath.Join(folder, "tmp")},
	}
	own := &localCluster{folder: folder}
	err = devcluster.With(ctx, options, func(ctx context.Context, client weirv1.ControlClient) error {
		if err := awaitNodes(ctx, client, o.Plan.Nodes); err != nil {
			return err
		}
		result, err = (&runner{Options: o, client: client, cluster: own}).run(ctx)
		return err
	})
	if err != nil || len(result.Verdicts) == 0 {
		return result, err
	}
	for _, left := range own.leftovers() {
		last := &result.Verdicts[len(result.Verdicts)-1]
		last.Violations = append(last.Violations, "not cleaned up: "+left)
	}
	return result, nil
}

// awaitNodes returns when so many nodes are connected.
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
		select {
		case <-ctx.Done():
			return fmt.Errorf("only %d of %d nodes connected", connected, nodes)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// inject tells an agent or a coordinator of a fault, see watchFaultFile.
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
	told := f.Fault
	told.Version = 0 // It is about versions of the training, and this blow is due.
	return atomicfile.Replace(filepath.Join(c.folder, "faults", name), []byte(told.String()))
}

// hits returns what happened to agents and coordinators since some time.
func (c *localCluster) hits(since time.Time) (hits []drill.Hit) {
	for _, path := range glob.In(c.folder, "cluster/logs/*.log") {
		file, err := os.Open(path)
		if err != nil {
			continue
		}
		name := strings.TrimSuffix(filepath.Base(path), ".log")
		for lines := bufio.NewScanner(file); lines.Scan(); {
			h, ok := fault.ParseHappened(lines.Text())
			if !ok || h.At.Before(since) {
				continue
			}
			hit := drill.Hit{Fault: drill.Fault{Role: fault.Coordinator, Fault: h.Fault}, At: h.At}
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

// awaitFaultsEnd returns when the faults since some time are over. An agent or a coordinator that stands still for longer than a training takes would
// disturb the next one, or be left over.
func (c *localCluster) awaitFaultsEnd(ctx context.Context, since time.Time) error {
	for _, hit := range c.hits(since) {
		select {
		case <-time.After(time.Until(hit.At.Add(hit.Fault.For))):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// leftovers names processes and temporary files of a cluster that has ended.
func (c *localCluster) leftovers() (left []string) {
	entries, _ := os.ReadDir(filepath.Join(c.folder, "tmp")) // It was there, and nobody else knows it.
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), "torchinductor_") { // PyTorch keeps its compiler cache in $TMPDIR.
			left = append(left, "temporary file "+entry.Name())
		}
	}
	const patience = 5 * time.Second
	for deadline := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) { // One that was killed needs a moment to be gone.
		processes := c.processes()
		if len(processes) == 0 || time.Now().After(deadline) {
			return append(left, processes...)
		}
	}
}

// processes returns the command lines of those that know the folder of the cluster. Systems without /proc show none.
func (c *localCluster) processes() (found []string) {
	folders, _ := filepath.Glob("/proc/[0-9]*") // The pattern is valid.
	for _, folder := range folders {
		environment, err := os.ReadFile(filepath.Join(folder, "environ"))
		if err != nil || !strings.Contains(string(environment), c.folder) {
			continue
		}
		if command, err := os.ReadFile(filepath.Join(folder, "cmdline")); err == nil && len(command) > 0 {
			found = append(found, "process "+filepath.Base(folder)+": "+strings.ReplaceAll(string(command), "\x00", " "))
		}
	}
	return found
}

// stallWatch notices when the machine itself stands still, since nobody can be blamed for that.
type stallWatch struct {
	stop func()

	mu     sync.Mutex // guards stalls
	stalls []drill.Interval
}

func watchStalls() *stallWatch {
	w := &stallWatch{}
	end := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		const tick, late = 5 * time.Millisecond, 15 * time.Millisecond
		for last := time.Now(); ; {
			select {
			case <-end:
				return
			case <-time.After(tick):
			}
			now := time.Now()
			if now.Sub(last) > late {
				w.mu.Lock()
				w.stalls = append(w.stalls, drill.Interval{From: last.Add(tick), To: now})
				w.mu.Unlock()
			}
			last = now
		}
	})
	w.stop = func() { close(end); watching.Wait() }
	return w
}

func (w *stallWatch) since(began time.Time) (stalls []drill.Interval) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, stall := range w.stalls {
		if stall.To.After(began) {
			stalls = append(stalls, stall)
		}
	}
	return stalls
}
