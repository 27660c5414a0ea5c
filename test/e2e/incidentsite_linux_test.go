package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/test/internal/clockshift"
)

// site is a cluster of three coordinators and its agents, set up with join tokens as in the manual.
type site struct {
	t             *testing.T
	random        *rand.Rand
	home, storage string
	bucketAddress string // of the S3 server, or "" for a directory
	current       *clockshift.Program
	program       string // of the next process that starts
	// token authenticates the operator. It is the cluster secret, unless a sequence replaces it.
	token string
	// keys are the store's credentials in the environment of the next coordinator or command.
	keys         []string
	coordinators []*daemon
	agent        *daemon
	client       *control.Client
	acknowledged ledger
}

// daemon is a process of a site. A coordinator has its own small file system.
type daemon struct {
	disk    string
	port    int
	process *os.Process
	exited  chan struct{}
	logFrom int // the size of the log at the last start
}

func (d *daemon) dir() string     { return filepath.Join(d.disk, "data") }
func (d *daemon) address() string { return loopback(d.port) }

// log returns the output of all of the daemon's processes.
func (d *daemon) log() string {
	content, _ := os.ReadFile(d.disk + ".log") // It is missing before the first start.
	return string(content)
}

func (d *daemon) stop(signal os.Signal) {
	if d.process != nil {
		_ = d.process.Signal(signal) // It may have exited already.
		<-d.exited
	}
}

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// newDaemon returns a daemon that is killed at the end of the test.
func (s *site) newDaemon(name string) *daemon {
	d := &daemon{disk: filepath.Join(s.home, name), port: reservePorts(s.t)}
	s.check(os.Mkdir(d.disk, 0o755))
	s.t.Cleanup(func() {
		d.stop(os.Kill)
		if s.t.Failed() {
			log := d.log()
			s.t.Logf("the log of %s at %s ends with:\n%s", name, d.address(), log[max(len(log)-5000, 0):])
		}
	})
	return d
}

func (s *site) bootstrap() {
	for i := range 3 {
		d := s.newDaemon(fmt.Sprint("machine", i+1))
		if err := syscall.Mount("weir-test", d.disk, "tmpfs", 0, "size=32m"); err != nil {
			s.t.Skipf("SKIPPED: cannot mount a file system: %v", err)
		}
		s.t.Cleanup(func() { s.check(syscall.Unmount(d.disk, syscall.MNT_DETACH)) })
		s.coordinators = append(s.coordinators, d)
	}
	first := s.coordinators[0]
	s.start(first, "--storage", s.storage)
	s.awaitFirstSteps(first)
	secret, err := os.ReadFile(filepath.Join(first.dir(), "secret"))
	s.check(errors.Join(err, os.WriteFile(s.secretFile(), secret, 0o600)))
	s.token = strings.TrimSpace(string(secret))
	s.client = s.connect(s.token)
	s.t.Cleanup(func() { s.client.Close() })
	s.joinOthers(first)
}

func (s *site) awaitFirstSteps(d *daemon) {
	awaitSuccess(s.t, func() error {
		if steps, err := os.ReadFile(filepath.Join(d.dir(), "first-steps")); !strings.Contains(string(steps), "--join") {
			return errors.Join(errors.New("the coordinator has printed no join command"), err)
		}
		return nil
	})
}

func (s *site) secretFile() string { return filepath.Join(s.home, "secret") }

func (s *site) addresses() string {
	var addresses []string
	for _, d := range s.coordinators {
		addresses = append(addresses, d.address())
	}
	return strings.Join(addresses, ",")
}

func (s *site) connect(token string) *control.Client {
	client, err := control.New(control.Config{Addresses: strings.Split(s.addresses(), ","), Token: token})
	s.check(err)
	return client
}

func (s *site) spawn(d *daemon, arguments ...string) {
	s.spawnWith(d, baseEnvironment(s.home, s.keys...), append(arguments, "--dir", d.dir())...)
}

func (s *site) spawnWith(d *daemon, environment []string, arguments ...string) {
	d.logFrom = len(d.log())
	log, err := os.OpenFile(d.disk+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	s.check(err)
	defer log.Close()
	command := exec.Command(s.program, append(arguments, "--metrics-listen", "")...)
	command.Env = environment
	command.Stdout, command.Stderr, command.SysProcAttr = log, log, exitWithParent()
	s.check(command.Start())
	exited := make(chan struct{})
	d.process, d.exited = command.Process, exited
	go func() {
		_ = command.Wait() // The log has the reason.
		close(exited)
	}()
}

func (s *site) start(d *daemon, flags ...string) {
	s.spawn(d, append([]string{"coordinator", "--host", "127.0.0.1", "--port", fmt.Sprint(d.port)}, flags...)...)
}

func (s *site) startAll(flags ...string) {
	for _, d := range s.coordinators {
		s.start(d, flags...)
	}
}

func (s *site) killAll() {
	for _, d := range s.coordinators {
		d.stop(os.Kill)
	}
}

func (s *site) startAgent(flags ...string) {
	arguments := []string{"agent", "--name", "a1", "--serve-port", "0", "--task-ports", "0", "--start-gateway=false", "--user-ids", "none"}
	s.spawn(s.agent, append(arguments, flags...)...)
}

// weir runs a command as an admin.
func (s *site) weir(arguments ...string) result {
	s.t.Helper()
	environment := append(baseEnvironment(s.home, s.keys...), "WEIR_TOKEN="+s.token, "WEIR_ADDR="+s.addresses())
	return run(s.t, s.program, environment, arguments...)
}

func (s *site) mustRun(arguments ...string) string {
	s.t.Helper()
	r := s.weir(arguments...)
	if r.code != 0 {
		s.t.Fatalf("weir %s: %s%s", strings.Join(arguments, " "), r.stdout, r.stderr)
	}
	return r.stdout
}

func (s *site) joinToken(flags ...string) string {
	return regexp.MustCompile(`[^\s=]+@[\d.:,]+`).FindString(s.mustRun(append([]string{"node", "token"}, flags...)...))
}

// rejoin empties the directory of a coordinator, and joins it with a new token.
func (s *site) rejoin(d *daemon) {
	d.stop(os.Kill)
	s.check(os.RemoveAll(d.dir()))
	before := s.memberAt(d).GetId()
	s.start(d, "--join", s.joinToken("--coordinator"))
	awaitSuccess(s.t, func() error {
		if wait.IsClosed(d.exited) {
			s.t.Fatalf("the coordinator at %s has exited instead of joining", d.address())
		}
		if member := s.memberAt(d); !member.GetVoter() || member.Id == before {
			return fmt.Errorf("the coordinator at %s has not joined: %v", d.address(), member)
		}
		return nil
	})
}

func (s *site) joinOthers(first *daemon) {
	for _, d := range s.others(first) {
		s.rejoin(d)
	}
}

func (s *site) others(except *daemon) []*daemon {
	return slices.DeleteFunc(slices.Clone(s.coordinators), func(d *daemon) bool { return d == except })
}

// members returns the leader's list of coordinators. It waits for a leader.
func (s *site) members() (members []*weirv1.Coordinator) {
	awaitSuccess(s.t, func() error {
		cluster, err := s.client.Control().GetCluster(s.t.Context(), &weirv1.GetClusterRequest{})
		members = cluster.GetCoordinators()
		return err
	})
	return members
}

func (s *site) memberAt(d *daemon) *weirv1.Coordinator {
	for _, member := range s.members() {
		if member.Address == d.address() {
			return member
		}
	}
	return nil
}

// find returns the daemon of the first member that matches.
func (s *site) find(matches func(*weirv1.Coordinator) bool) *daemon {
	members := s.members()
	for _, d := range s.coordinators {
		if slices.ContainsFunc(members, func(m *weirv1.Coordinator) bool { return m.Address == d.address() && matches(m) }) {
			return d
		}
	}
	s.t.Fatalf("no such coordinator among %v", members)
	return nil
}

func (s *site) leader() *daemon { return s.find((*weirv1.Coordinator).GetLeader) }

// victim returns a random coordinator, and prefers the leader.
func (s *site) victim() *daemon {
	if i := s.random.IntN(len(s.coordinators) + 1); i < len(s.coordinators) {
		return s.coordinators[i]
	}
	return s.leader()
}

func (s *site) shiftClock(d *daemon, offset time.Duration) {
	s.check(s.current.Shift(d.process.Pid, offset))
}
