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
)

// controlPlane is three coordinators as processes of their own, without 'weir dev'.
type controlPlane struct {
	t         *testing.T
	binary    string
	profile   string
	peers     string
	storage   string // URL
	addresses []string
	folders   map[string]string // by id
	processes map[string]*exec.Cmd
	client    *control.Client
}

const planeToken = "token of a test"

// startControlPlane starts coordinators whose data lies below the folders, one for each. The end of the test ends them.
func startControlPlane(t *testing.T, profile string, folders []string) *controlPlane {
	t.Helper()
	binary := weirBinary(t)
	return startPlaneOf(t, binary, profile, folders)
}

// startPlaneOf starts coordinators that run a certain program.
func startPlaneOf(t *testing.T, binary, profile string, folders []string) *controlPlane {
	t.Helper()
	p := &controlPlane{t: t, binary: binary, profile: profile, folders: make(map[string]string), processes: make(map[string]*exec.Cmd)}
	ports := freePorts(t, 2*len(folders))
	var peers []string
	for i, folder := range folders {
		id := fmt.Sprintf("c%d", i+1)
		p.folders[id] = folder
		p.addresses = append(p.addresses, ports[2*i])
		peers = append(peers, fmt.Sprintf("%s=%s/%s", id, ports[2*i], ports[2*i+1]))
	}
	p.peers = strings.Join(peers, ",")
	p.storage = "file://" + filepath.Join(folder, "plane-storage-"+rand.Text())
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
	for id := range p.folders {
		p.start(id)
	}
	p.awaitAll()
	return p
}

func (p *controlPlane) start(id string) {
	p.t.Helper()
	log, err := os.OpenFile(filepath.Join(folder, "plane-"+id+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		p.t.Fatal(err)
	}
	defer log.Close()
	command := exec.Command(p.binary, "coordinator", "--id", id, "--peers", p.peers, "--profile", p.profile,
		"--dir", filepath.Join(p.folders[id], id), "--storage", p.storage, "--metrics-listen", "")
	command.Env = baseEnvironment(folder, "WEIR_TOKEN="+planeToken)
	command.Stdout, command.Stderr = log, log
	command.SysProcAttr = endWithParent()
	if err := command.Start(); err != nil {
		p.t.Fatal(err)
	}
	p.processes[id] = command
}

// kill ends a coordinator by SIGKILL and waits until it is gone.
func (p *controlPlane) kill(id string) {
	_ = p.processes[id].Process.Kill() // it may have ended by itself
	_ = p.processes[id].Wait()         // says that it was killed
	delete(p.processes, id)
}

// cluster asks the leader.
func (p *controlPlane) cluster() *weirv1.GetClusterResponse {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), patience)
	defer cancel()
	answer, err := p.client.Control().GetCluster(ctx, &weirv1.GetClusterRequest{})
	if err != nil {
		p.t.Fatal(err)
	}
	return answer
}

func (p *controlPlane) leader() string {
	p.t.Helper()
	for _, c := range p.cluster().Coordinators {
		if c.Leader {
			return c.Id
		}
	}
	p.t.Fatal("nobody leads")
	return ""
}

// awaitAll waits until every coordinator answers its leader, and has for a while: a leader needs to know its disk.
func (p *controlPlane) awaitAll() {
	p.t.Helper()
	const calm = 1500 * time.Millisecond
	since, term := time.Now(), uint64(0)
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		cluster := p.cluster()
		silent := slices.ContainsFunc(cluster.Coordinators, func(c *weirv1.Coordinator) bool { return c.Silent })
		if silent || cluster.Term != term {
			since, term = time.Now(), cluster.Term
		}
		if time.Since(since) > calm {
			return
		}
	}
	p.t.Fatal("the coordinators do not come to rest")
}

const noWork = "{apiVersion: weir/v1, kind: Workflow, name: x, steps: {a: {operator: command, with: {command: ['true']}}}}"

func submitNothing(ctx context.Context, client *control.Client) (*weirv1.Run, error) {
	answer, err := client.Control().SubmitRun(ctx, &weirv1.SubmitRunRequest{RequestId: rand.Text(), SpecName: "x.yaml", Spec: noWork})
	return answer.GetRun(), err
}

// nextWrite returns how long it takes from now until a run is accepted.
func (p *controlPlane) nextWrite() time.Duration {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), patience)
	defer cancel()
	began := time.Now()
	if _, err := submitNothing(ctx, p.client); err != nil {
		p.t.Fatal(err)
	}
	return time.Since(began)
}

// printTimes shows the spread of a measurement.
func printTimes(t *testing.T, what string, times []time.Duration) {
	t.Helper()
	slices.Sort(times)
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	at := func(share float64) time.Duration {
		return times[int(share*float64(len(times)-1))].Round(time.Millisecond)
	}
	fmt.Fprintf(w, "WHAT\tTIMES\tLEAST\tMEDIAN\tP90\tMOST\n%s\t%d\t%v\t%v\t%v\t%v\n", what, len(times), at(0), at(0.5), at(0.9), at(1))
	w.Flush()
	t.Logf("\n%s", &text)
}

func inFolders(t *testing.T) []string {
	return []string{t.TempDir(), t.TempDir(), t.TempDir()}
}

// TestNextWriteAfterTheLeaderIsKilled measures what people feel of the death of a leader.
func TestNextWriteAfterTheLeaderIsKilled(t *testing.T) {
	onlyInSoak(t)
	p := startControlPlane(t, "lan", inFolders(t))
	var times []time.Duration
	for range 21 {
		leader := p.leader()
		_ = p.processes[leader].Process.Kill()
		times = append(times, p.nextWrite())
		p.kill(leader)
		p.start(leader)
		p.awaitAll()
	}
	printTimes(t, "leader killed, next accepted write", times)
}

// onDisks returns three folders, each on a file system of its own that can be frozen and filled.
func onDisks(t *testing.T) []string {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("SKIPPED: only root can mount file systems")
	}
	for _, tool := range []string{"mkfs.ext4", "mount", "umount", "fsfreeze"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("SKIPPED: %v", err)
		}
	}
	var folders []string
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
		tool(t, "mkfs.ext4", "-q", "-m", "0", image)
		if output, err := exec.Command("mount", "-o", "loop", image, mounted).CombinedOutput(); err != nil {
			t.Skipf("SKIPPED: this machine has no loop devices: %v: %s", err, output)
		}
		t.Cleanup(func() { tool(t, "umount", mounted) })
		folders = append(folders, mounted)
		t.Logf("disk %d is %s", i+1, mounted)
	}
	return folders
}

func tool(t *testing.T, name string, arguments ...string) {
	t.Helper()
	if output, err := exec.Command(name, arguments...).CombinedOutput(); err != nil {
		t.Errorf("%s %s: %v: %s", name, strings.Join(arguments, " "), err, output)
	}
}

// TestNextWriteAfterTheDiskOfTheLeaderHangs freezes the file system below the leader's log.
func TestNextWriteAfterTheDiskOfTheLeaderHangs(t *testing.T) {
	onlyInSoak(t)
	disks := onDisks(t)
	p := startControlPlane(t, "lan", disks)
	var times []time.Duration
	for range 9 {
		leader := p.leader()
		func() {
			tool(t, "fsfreeze", "-f", p.folders[leader])
			// Nothing that waits for a frozen disk can end, not even by SIGKILL.
			defer tool(t, "fsfreeze", "-u", p.folders[leader])
			times = append(times, p.nextWrite())
		}()
		p.kill(leader)
		p.start(leader)
		p.awaitAll()
	}
	printTimes(t, "disk of the leader hangs, next accepted write", times)
}

// TestFullDisksTearNothing fills the disks of all coordinators, and holds that they go on when there is space again.
func TestFullDisksTearNothing(t *testing.T) {
	onlyInSoak(t)
	disks := onDisks(t)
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
		// The log has some pages of its own, so it is full a little later than its disk.
		for {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			run, err := submitNothing(ctx, p.client)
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
		recoveries = append(recoveries, p.nextWrite())
	}
	for id := range p.folders {
		if err := p.processes[id].Process.Signal(syscall.Signal(0)); err != nil {
			t.Errorf("coordinator %s did not survive: %v", id, err)
		}
		p.kill(id)
	}
	for id := range p.folders {
		p.start(id)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for id := range accepted {
		if _, err := p.client.Control().GetRun(ctx, &weirv1.GetRunRequest{Run: id}); err != nil {
			t.Errorf("run %s was accepted and is gone: %v", id, err)
		}
	}
	printTimes(t, "space again on all disks, next accepted write", recoveries)
}

// TestHerd lets 500 people submit and watch a run each, at the same moment. All of them are on the machine of the coordinators,
// so these have the profile for that.
func TestHerd(t *testing.T) {
	onlyInSoak(t)
	const people = 500
	p := startControlPlane(t, "local", inFolders(t))
	before := p.cluster().Term
	var (
		mu      sync.Mutex // guards the fields below
		times   []time.Duration
		numbers = make(map[uint64]bool)
		working sync.WaitGroup
	)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	gun := make(chan struct{})
	for range people {
		client, err := control.New(control.Config{Addresses: p.addresses, Token: planeToken})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		working.Go(func() {
			<-gun
			began := time.Now()
			run, err := submitNothing(ctx, client)
			if err != nil {
				t.Error(err)
				return
			}
			took := time.Since(began)
			stream, err := client.Control().WatchRun(ctx, &weirv1.WatchRunRequest{Run: run.Id})
			if err == nil {
				_, err = stream.Recv()
			}
			if err != nil {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			times = append(times, took)
			numbers[run.Number] = true
		})
	}
	close(gun)
	working.Wait()
	if len(numbers) != people {
		t.Errorf("%d people have %d runs", people, len(numbers))
	}
	if after := p.cluster().Term; after != before {
		t.Errorf("term %d became %d: there was an election", before, after)
	}
	printTimes(t, "500 submissions at once, each accepted after", times)
	printTimes(t, "one more, while 500 watch", []time.Duration{p.nextWrite()})
}
