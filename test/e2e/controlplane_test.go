package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/soak"
)

// controlPlane is a set of coordinator processes that the test starts directly, without 'weir dev'.
type controlPlane struct {
	t         *testing.T
	binary    string
	profile   string
	peers     string
	storage   string // URL
	logPrefix string // of the names of the log files
	addresses []string
	dirs      map[string]string // by coordinator id
	processes map[string]*exec.Cmd
	client    *control.Client
	// agentEnvironment is added to the environment of the agents that planeAgents starts.
	agentEnvironment []string
}

const planeToken = "token of a test"

// startControlPlane starts one coordinator for each of dirs, which holds its data. The coordinators are killed when the
// test ends.
func startControlPlane(t *testing.T, profile string, dirs []string) *controlPlane {
	t.Helper()
	binary := weirBinary(t)
	return startControlPlaneWith(t, binary, profile, dirs)
}

// startControlPlaneWith is like startControlPlane, but runs the given binary.
func startControlPlaneWith(t *testing.T, binary, profile string, dirs []string) *controlPlane {
	t.Helper()
	return startControlPlaneOn(t, binary, profile, dirs, filepath.Join(rootDir, "plane-storage-"+rand.Text()))
}

// startControlPlaneOn is startControlPlaneWith for a blob store in a given directory.
func startControlPlaneOn(t *testing.T, binary, profile string, dirs []string, store string) *controlPlane {
	t.Helper()
	p := &controlPlane{t: t, binary: binary, profile: profile, dirs: make(map[string]string), processes: make(map[string]*exec.Cmd)}
	ports := freePorts(t, 2*len(dirs))
	var peers []string
	for i, dir := range dirs {
		id := fmt.Sprintf("c%d", i+1)
		p.dirs[id] = dir
		p.addresses = append(p.addresses, ports[2*i])
		peers = append(peers, fmt.Sprintf("%s=%s/%s", id, ports[2*i], ports[2*i+1]))
	}
	p.peers = strings.Join(peers, ",")
	p.storage = "file://" + store
	client, err := control.New(control.Config{Addresses: p.addresses, Token: planeToken})
	if err != nil {
		t.Fatal(err)
	}
	p.client = client
	t.Cleanup(func() {
		p.client.Close()
		for id := range p.processes {
			p.kill(id)
		}
	})
	for id := range p.dirs {
		p.start(id)
	}
	p.awaitStable()
	t.Cleanup(startRandomPauses(p.pausableProcesses))
	return p
}

func (p *controlPlane) start(id string) {
	p.t.Helper()
	log, err := os.OpenFile(filepath.Join(rootDir, p.logPrefix+"plane-"+id+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		p.t.Fatal(err)
	}
	defer log.Close()
	command := exec.Command(p.binary, "coordinator", "--id", id, "--peers", p.peers, "--profile", p.profile,
		"--dir", filepath.Join(p.dirs[id], id), "--storage", p.storage, "--metrics-listen", "")
	command.Env = baseEnvironment(rootDir, "WEIR_TOKEN="+planeToken)
	command.Stdout, command.Stderr = log, log
	command.SysProcAttr = exitWithParent()
	if err := command.Start(); err != nil {
		p.t.Fatal(err)
	}
	p.processes[id] = command
}

// kill sends SIGKILL to a coordinator and waits for it to exit.
func (p *controlPlane) kill(id string) {
	_ = p.processes[id].Process.Kill() // It may have exited already.
	_ = p.processes[id].Wait()         // The error only reports the kill.
	delete(p.processes, id)
}

// cluster returns the leader's view of the cluster.
func (p *controlPlane) cluster() *weirv1.GetClusterResponse {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), hang.Timeout)
	defer cancel()
	response, err := p.client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
	if err != nil {
		p.t.Fatal(err)
	}
	return response
}

func (p *controlPlane) leader() string {
	p.t.Helper()
	for _, c := range p.cluster().Coordinators {
		if c.Leader {
			return c.Id
		}
	}
	p.t.Fatal("no leader")
	return ""
}

// awaitStable waits until all coordinators have responded to the same leader for 1.5 seconds. A new leader needs that
// time to measure its disk.
func (p *controlPlane) awaitStable() {
	p.t.Helper()
	const stableFor = 1500 * time.Millisecond
	stableSince, term := time.Now(), uint64(0)
	for deadline := time.Now().Add(hang.Timeout); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		cluster := p.cluster()
		silent := slices.ContainsFunc(cluster.Coordinators, func(c *weirv1.Coordinator) bool { return c.Silent })
		if silent || cluster.Term != term {
			stableSince, term = time.Now(), cluster.Term
		}
		if time.Since(stableSince) > stableFor {
			return
		}
	}
	p.t.Fatal("timed out waiting for a stable leader")
}

const noopSpec = "{apiVersion: weir/v1, kind: Workflow, name: x, steps: {a: {operator: command, with: {command: ['true']}}}}"

func submitNoop(ctx context.Context, client *control.Client) (*weirv1.Run, error) {
	response, err := client.Control().SubmitRun(ctx, &weirv1.SubmitRunRequest{RequestId: rand.Text(), SpecName: "x.yaml", Spec: noopSpec})
	return response.GetRun(), err
}

// timeNextWrite submits a run and returns the time until it is accepted.
func (p *controlPlane) timeNextWrite() time.Duration {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), hang.Timeout)
	defer cancel()
	start := time.Now()
	if _, err := submitNoop(ctx, p.client); err != nil {
		p.t.Fatal(err)
	}
	return time.Since(start)
}

// logLatencies logs the distribution of times.
func logLatencies(t *testing.T, name string, times []time.Duration) {
	t.Helper()
	slices.Sort(times)
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	at := func(quantile float64) time.Duration {
		return times[int(quantile*float64(len(times)-1))].Round(time.Millisecond)
	}
	fmt.Fprintf(w, "WHAT\tSAMPLES\tMIN\tP50\tP90\tMAX\n%s\t%d\t%v\t%v\t%v\t%v\n", name, len(times), at(0), at(0.5), at(0.9), at(1))
	w.Flush()
	t.Logf("\n%s", &text)
}

func threeTempDirs(t *testing.T) []string {
	return []string{t.TempDir(), t.TempDir(), t.TempDir()}
}

// TestWriteLatencyAfterLeaderCrash measures how long writes are unavailable after the leader is killed.
func TestWriteLatencyAfterLeaderCrash(t *testing.T) {
	soak.Only(t)
	p := startControlPlane(t, "lan", threeTempDirs(t))
	var times []time.Duration
	for range 21 {
		leader := p.leader()
		_ = p.processes[leader].Process.Kill()
		times = append(times, p.timeNextWrite())
		p.kill(leader)
		p.start(leader)
		p.awaitStable()
	}
	logLatencies(t, "leader killed, next accepted write", times)
}

// mountDisks returns three directories, each on a separate file system that can be frozen and filled.
func mountDisks(t *testing.T) []string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("SKIPPED: only root can mount file systems")
	}
	for _, tool := range []string{"mkfs.ext4", "mount", "umount", "fsfreeze"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("SKIPPED: %v", err)
		}
	}
	var dirs []string
	for i := range 3 {
		base := t.TempDir()
		image, mounted := filepath.Join(base, "image"), filepath.Join(base, "disk")
		if err := os.Mkdir(mounted, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(image, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(image, 32<<20); err != nil {
			t.Fatal(err)
		}
		runTool(t, "mkfs.ext4", "-q", "-m", "0", image)
		if output, err := exec.Command("mount", "-o", "loop", image, mounted).CombinedOutput(); err != nil {
			t.Skipf("SKIPPED: this machine has no loop devices: %v: %s", err, output)
		}
		t.Cleanup(func() { runTool(t, "umount", mounted) })
		dirs = append(dirs, mounted)
		t.Logf("disk %d is %s", i+1, mounted)
	}
	return dirs
}

func runTool(t *testing.T, name string, arguments ...string) {
	t.Helper()
	if output, err := exec.Command(name, arguments...).CombinedOutput(); err != nil {
		t.Errorf("%s %s: %v: %s", name, strings.Join(arguments, " "), err, output)
	}
}

// TestWriteLatencyAfterLeaderDiskStall freezes the file system that holds the leader's log.
func TestWriteLatencyAfterLeaderDiskStall(t *testing.T) {
	disks := mountDisks(t)
	p := startControlPlane(t, "lan", disks)
	var times []time.Duration
	for range 9 {
		leader := p.leader()
		func() {
			runTool(t, "fsfreeze", "-f", p.dirs[leader])
			// A process that is blocked on a frozen file system cannot exit, even after SIGKILL.
			defer runTool(t, "fsfreeze", "-u", p.dirs[leader])
			times = append(times, p.timeNextWrite())
		}()
		p.kill(leader)
		p.start(leader)
		p.awaitStable()
	}
	logLatencies(t, "disk of the leader hangs, next accepted write", times)
}

// TestFullDisksLoseNoAcceptedRuns fills the disks of all coordinators and checks that they recover when space is freed.
func TestFullDisksLoseNoAcceptedRuns(t *testing.T) {
	soak.Only(t)
	disks := mountDisks(t)
	p := startControlPlane(t, "lan", disks)
	accepted := make(map[string]bool)
	fill := func() {
		for _, disk := range disks {
			ballast, err := os.Create(filepath.Join(disk, "ballast"))
			if err != nil {
				t.Fatal(err)
			}
			for block := make([]byte, 64<<10); err == nil; _, err = ballast.Write(block) {
			}
			ballast.Close()
		}
	}
	var recoveries []time.Duration
	for range 3 {
		fill()
		// The log has preallocated pages, so writes fail a little after the disk is full.
		for {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			run, err := submitNoop(ctx, p.client)
			cancel()
			if err != nil {
				t.Logf("after %d runs: %v", len(accepted), err)
				break
			}
			accepted[run.Id] = true
		}
		for _, disk := range disks {
			if err := os.Remove(filepath.Join(disk, "ballast")); err != nil {
				t.Fatal(err)
			}
		}
		recoveries = append(recoveries, p.timeNextWrite())
	}
	for id := range p.dirs {
		if err := p.processes[id].Process.Signal(syscall.Signal(0)); err != nil {
			t.Errorf("coordinator %s did not survive: %v", id, err)
		}
		p.kill(id)
	}
	for id := range p.dirs {
		p.start(id)
	}
	ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
	defer cancel()
	for id := range accepted {
		if _, err := p.client.Control().GetRun(ctx, &weirv1.GetRunRequest{Run: id}); err != nil {
			t.Errorf("accepted run %s was lost: %v", id, err)
		}
	}
	logLatencies(t, "space freed on all disks, next accepted write", recoveries)
}

// TestThunderingHerd has 500 clients submit and watch a run at the same time. The clients share the machine with the
// coordinators, which therefore use the local profile.
func TestThunderingHerd(t *testing.T) {
	const clients = 500
	p := startControlPlane(t, "local", threeTempDirs(t))
	before := p.cluster().Term
	var (
		mu      sync.Mutex // guards the fields below
		times   []time.Duration
		numbers = make(map[uint64]bool)
		wg      sync.WaitGroup
	)
	ctx, cancel := context.WithTimeout(t.Context(), hang.Timeout)
	defer cancel()
	release := make(chan struct{})
	for range clients {
		client, err := control.New(control.Config{Addresses: p.addresses, Token: planeToken})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		wg.Go(func() {
			<-release
			start := time.Now()
			run, err := submitNoop(ctx, client)
			if err != nil {
				t.Error(err)
				return
			}
			elapsed := time.Since(start)
			stream, err := client.Control().WatchRun(ctx, &weirv1.WatchRunRequest{Run: run.Id})
			if err == nil {
				_, err = stream.Recv()
			}
			if err != nil {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			times = append(times, elapsed)
			numbers[run.Number] = true
		})
	}
	close(release)
	wg.Wait()
	if len(numbers) != clients {
		t.Errorf("%d clients got %d distinct run numbers", clients, len(numbers))
	}
	if after := p.cluster().Term; after != before && soak.Enabled() { // On a busy machine, any stall can cause one.
		t.Errorf("the term changed from %d to %d, want no election", before, after)
	}
	logLatencies(t, "500 concurrent submissions", times)
	logLatencies(t, "one submission with 500 watchers", []time.Duration{p.timeNextWrite()})
}
