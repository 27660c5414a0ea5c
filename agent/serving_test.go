package agent

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/internal/process"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/discovery"
)

// runFakeGateway implements the parts of a gateway that an agent uses, until it receives SIGTERM. Its load report
// carries its PID.
func runFakeGateway(dir, address string) error {
	socket, release, err := discovery.Socket(dir, discovery.SocketFile)
	if err != nil {
		return err
	}
	defer release()
	_ = os.Remove(socket) // left by a killed gateway
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	if err := discovery.Publish(dir, discovery.GatewayInfo{Address: address, PID: os.Getpid(), Version: "v1"}); err != nil {
		return err
	}
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		load, _ := proto.Marshal(&weirv1.ServingLoad{Milliseconds: 1000, Deployments: []*weirv1.DeploymentLoad{{Name: "digits", Waiting: uint32(os.Getpid())}}})
		w.Write(load)
	}))
	sleepUntilTerminated()
	return nil
}

// isAlive reports whether a process is running.
func isAlive(pid uint32) bool { return process.Identify(int(pid)).Alive() }

func serveTask(index int) *weirv1.TaskSpec {
	return &weirv1.TaskSpec{TaskId: fmt.Sprintf("deployment/digits/1/serve/%d/1", index), Role: weirv1.Role_ROLE_SERVE, Token: "t"}
}

func TestServingProcessOutlivesItsAgent(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	withServing := func(c *Config) { c.Serving, c.ExternalGateway = dir, true }
	l, store, stop := startAgent(t, withServing)
	s, _ := l.accept(t)
	spec := serveTask(0)
	training := &weirv1.TaskSpec{TaskId: "r/train/1/ps/0/1", Role: weirv1.Role_ROLE_PS}
	s.sendOrder(t, nil, spec, training)
	pids := make(map[string]uint32)
	for range 2 {
		status := s.status(t)
		pids[status.GetTaskId()] = status.GetPid()
	}
	pid := pids[spec.TaskId]
	store.awaitLogLine(t, spec.TaskId, "stderr: ready")
	stop()
	if !isAlive(pid) {
		t.Fatal("the serving process exited with its agent")
	}
	if isAlive(pids[training.TaskId]) {
		t.Error("a parameter server outlived its agent")
	}
	goodbye := s.awaitGoodbye(t)
	if !slices.Equal(goodbye.GetStaying(), []string{spec.TaskId}) {
		t.Errorf("goodbye = %v", goodbye)
	}

	l, second, _ := startAgent(t, withServing)
	s, hello := l.accept(t)
	if tasks := hello.GetTasks(); len(tasks) != 1 || tasks[0].GetTaskId() != spec.TaskId || tasks[0].GetPid() != pid {
		t.Fatalf("hello of the next agent = %v, want process %d", hello, pid)
	}
	s.sendOrder(t, nil)
	if exit := s.exit(t, spec.TaskId); exit.GetState() != weirv1.TaskState_TASK_STATE_ENDED || exit.GetPid() != pid {
		t.Errorf("exit = %v", exit)
	}
	if isAlive(pid) {
		t.Error("a process that is no longer desired is still running")
	}
	if log := second.logLines(spec.TaskId); !slices.Equal(log, []string{"stderr: bye"}) {
		t.Errorf("log after adoption = %q", log)
	}
	if leftover, _ := filepath.Glob(filepath.Join(dir, "tasks", "*")); len(leftover) > 0 {
		t.Errorf("left over: %v", leftover)
	}
}

func TestNextAgentReportsExitOfServingProcess(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	served := func(c *Config) { c.Serving, c.ExternalGateway = dir, true }
	l, store, stop := startAgent(t, served)
	s, _ := l.accept(t)
	spec := serveTask(0)
	s.sendOrder(t, nil, spec)
	pid := s.awaitRunning(t, spec.TaskId)
	store.awaitLogLine(t, spec.TaskId, "stderr: ready")
	stop()
	if err := syscall.Kill(int(pid), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(deadline); isAlive(pid); {
		if time.Now().After(end) {
			t.Fatal("the process did not exit")
		}
		time.Sleep(time.Millisecond)
	}

	l, second, _ := startAgent(t, served)
	s, _ = l.accept(t)
	if exit := s.exit(t, spec.TaskId); exit.GetState() != weirv1.TaskState_TASK_STATE_LOST {
		t.Errorf("exit = %v", exit)
	}
	if log := second.logLines(spec.TaskId); !slices.Equal(log, []string{"stderr: bye"}) {
		t.Errorf("final output = %q", log)
	}
}

func TestServingProcessOfAnotherReleaseIsReplaced(t *testing.T) {
	checkReplacedAfter(t, func(c *Config) { c.Version = "v2" })
}

func TestServingProcessOfAMovedStoreIsReplaced(t *testing.T) {
	checkReplacedAfter(t, func(c *Config) { c.Storage = "file:///copy" })
}

func TestServingProcessWithOldBucketKeysIsReplaced(t *testing.T) {
	checkReplacedAfter(t, func(c *Config) { c.Environment = append(c.Environment, "AWS_ACCESS_KEY_ID=new") })
}

func checkReplacedAfter(t *testing.T, change func(*Config)) {
	t.Parallel()
	dir := t.TempDir()
	served := func(c *Config) { c.Serving, c.ExternalGateway, c.Version = dir, true, "v1" }
	l, _, stop := startAgent(t, served)
	s, _ := l.accept(t)
	spec := serveTask(0)
	s.sendOrder(t, nil, spec)
	s.awaitRunning(t, spec.TaskId)
	stop()

	l, _, _ = startAgent(t, func(c *Config) { served(c); change(c); c.StopServingOnExit = true })
	s, _ = l.accept(t)
	isShownAsOutdated := func() bool {
		s.orders <- &weirv1.NodeOrder{Examine: &weirv1.Examination{}}
		report := s.awaitReport(t, "findings", func(r *weirv1.NodeReport) bool { return r.GetExamined() != nil })
		return slices.ContainsFunc(report.GetExamined().GetFindings(), func(f *weirv1.Examined) bool { return f.GetCheck() == "serving" })
	}
	if !isShownAsOutdated() {
		t.Error("the diagnostics omit the outdated process")
	}
	s.sendOrder(t, nil, spec) // it is replaced only once a leader lists it
	if exit := s.exit(t, spec.TaskId); exit.GetState() != weirv1.TaskState_TASK_STATE_LOST || !exit.GetExit().GetWithNode() {
		t.Errorf("exit = %v, want one that is not the task's fault", exit)
	}
	if isShownAsOutdated() {
		t.Error("the diagnostics name a process that has exited")
	}
}

func TestReusedPIDIsNotAdopted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	sleeper := exec.Command("sleep", "1000")
	if err := sleeper.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = sleeper.Process.Kill(); _ = sleeper.Wait() }() // only cleanup
	other := sleeper.Process.Pid
	spec := serveTask(0)
	state := (&servingDir{path: dir}).processDir(spec.TaskId)
	if err := os.MkdirAll(state.path, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := state.write(spec, process.Identity{PID: other, StartTime: "before"}, ""); err != nil {
		t.Fatal(err)
	}
	l, _, _ := startAgent(t, func(c *Config) { c.Serving, c.ExternalGateway = dir, true })
	s, _ := l.accept(t)
	s.sendOrder(t, nil)
	s.exit(t, spec.TaskId)
	if !isAlive(uint32(other)) {
		t.Error("an unrelated process was killed")
	}
}

// writeRoutes creates the routing table that a node gets when it joins.
func writeRoutes(t *testing.T, dir string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, discovery.RoutesFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

// A leftover gateway would occupy the port that the machine's next agent needs.
func TestNodesThatNeverJoinedLeaveNoGateway(t *testing.T) {
	t.Parallel()
	l, _, stop := startAgent(t, func(c *Config) { c.Serving, c.Version = t.TempDir(), "v1" })
	s, _ := l.accept(t)
	pid := s.load(t).GetDeployments()[0].GetWaiting()
	stop()
	if isAlive(pid) {
		t.Errorf("gateway %d is left over", pid)
	}
}

func TestGatewayOutlivesItsAgentAndIsReplaced(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), strings.Repeat("long", 30)) // longer than the limit for a Unix socket's address
	served := func(c *Config) { c.Serving, c.Version = dir, "v1" }
	l, _, stop := startAgent(t, served)
	s, hello := l.accept(t)
	address := hello.GetGateway()
	if host, _, err := net.SplitHostPort(address); err != nil || host != "127.0.0.1" {
		t.Fatalf("hello = %v, want the address of the gateway", hello)
	}
	firstPID := s.load(t).GetDeployments()[0].GetWaiting() // its pid
	writeRoutes(t, dir)
	stop()
	if !isAlive(firstPID) {
		t.Fatal("the gateway exited with the agent")
	}

	l, _, stop = startAgent(t, func(c *Config) { served(c); c.StopServingOnExit = true })
	s, hello = l.accept(t)
	if pid := s.load(t).GetDeployments()[0].GetWaiting(); pid != firstPID || hello.GetGateway() != address {
		t.Errorf("after the agent restart, process %d serves at %s; want %d at %s", pid, hello.GetGateway(), firstPID, address)
	}
	if err := syscall.Kill(int(firstPID), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	secondPID := firstPID
	for secondPID == firstPID {
		secondPID = s.load(t).GetDeployments()[0].GetWaiting()
	}
	stop()
	if isAlive(secondPID) {
		t.Errorf("gateway %d outlived an agent with StopServingOnExit", secondPID)
	}
}

// The agent reports its serving address to the leader, so an adopted gateway must not keep listening on another.
func TestGatewayMovesToConfiguredAddress(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l, _, stop := startAgent(t, func(c *Config) { c.Serving, c.Version = dir, "v1" })
	s, hello := l.accept(t)
	oldAddress, oldPID := hello.GetGateway(), s.load(t).GetDeployments()[0].GetWaiting()
	writeRoutes(t, dir)
	stop()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	port := listener.Addr().(*net.TCPAddr).Port
	listener.Close()
	l, _, stop = startAgent(t, func(c *Config) {
		c.Serving, c.Version, c.StopServingOnExit, c.ServePorts = dir, "v1", true, PortRange{First: port, Last: port + 1}
	})
	defer stop()
	s, hello = l.accept(t)
	if hello.GetGateway() == oldAddress {
		t.Fatalf("the node still serves at %s", oldAddress)
	}
	next := oldPID
	for next == oldPID {
		next = s.load(t).GetDeployments()[0].GetWaiting()
	}
	stored, err := discovery.Find(dir)
	if err != nil || stored.Address != hello.GetGateway() {
		t.Errorf("the gateway listens at %+v (%v), but the hello has %s", stored, err, hello.GetGateway())
	}
	process.Identify(int(oldPID)).AwaitExit(t.Context().Done())
}
