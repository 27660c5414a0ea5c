package e2e

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/soak"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/serve/discovery"
	"github.com/weir-ml/weir/test/internal/s3"
)

const (
	proceduresPerSequence = 4
	concurrentUpkeep      = 5
)

// procedures are the routine tasks of docs/operations, performed as it describes them.
var procedures = []struct {
	name    string
	perform func(*upkeep)
}{
	{"a coordinator is replaced", (*upkeep).replaceCoordinator},
	{"a coordinator moves", (*upkeep).moveCoordinator},
	{"a node is drained for maintenance", (*upkeep).maintainNode},
	{"a node is replaced", (*upkeep).replaceNode},
	{"the secret is rotated", (*upkeep).rotateSecret},
	{"the store moves, or its keys are rotated", (*upkeep).changeStore},
	{"an admin leaves", (*upkeep).removeAdmin},
	{"the cluster is restored", (*upkeep).restoreBackup},
}

// TestGeneratedUpkeep performs the manual's procedures in random order, while two nodes with default directories serve a model. An
// outdated setting shows only later, so each sequence ends by restarting every process, letting each coordinator lead, and
// deploying a new model with the first token.
func TestGeneratedUpkeep(t *testing.T) {
	soak.Only(t)
	runSequences(t, concurrentUpkeep, func(s *site) {
		u := newUpkeep(s)
		if s.program != s.current.Path {
			s.t.Log("the cluster is upgraded")
			s.program = s.current.Path
			u.restartAll()
		}
		for range proceduresPerSequence {
			procedure := procedures[s.random.IntN(len(procedures))]
			s.t.Log(procedure.name)
			procedure.perform(u)
			u.awaitHealth()
			s.checkLedger()
			s.work()
		}
		s.t.Log("every process restarts, and every coordinator leads")
		u.deployNext()
		u.restartAll()
		u.letEachLead()
		u.deployNext()
		u.awaitHealth()
		s.t.Logf("%d predictions", u.traffic.stop())
	})
}

// upkeep is a site with two nodes that serve a model.
type upkeep struct {
	*site
	nodes    []*upkeepNode
	traffic  *traffic
	machines int // that were ever added
	versions int // of the model
	// wasRestored is set after a restore, which replaces the serving processes that the restored state does not know.
	wasRestored bool
}

// upkeepNode is a machine whose agent has the default directories below its home, d.disk.
type upkeepNode struct {
	*daemon
	name string
}

func newUpkeep(s *site) *upkeep {
	u := &upkeep{site: s, machines: 3}
	if s.bucketAddress != "" {
		s.keys = u.newKeys()
	}
	s.bootstrap()
	steps, err := os.ReadFile(filepath.Join(s.coordinators[0].dir(), "first-steps"))
	s.check(err)
	s.token = regexp.MustCompile(`weir login ([^\s@]+)`).FindStringSubmatch(string(steps))[1]
	u.reconnect()
	u.addNode()
	u.addNode()
	u.traffic = newTraffic(s.t, s.token)
	u.deployNext()
	for _, n := range u.nodes {
		u.traffic.add(u.gatewayOf(n))
	}
	s.work()
	return u
}

func (u *upkeep) reconnect() {
	u.client.Close()
	u.client = u.connect(u.token)
}

func (u *upkeep) newMachine(kind string) *daemon {
	u.machines++
	return u.newDaemon(fmt.Sprint(kind, u.machines))
}

func (u *upkeep) addNode() *upkeepNode {
	d := u.newMachine("node")
	n := &upkeepNode{d, filepath.Base(d.disk)}
	u.check(os.Mkdir(filepath.Join(d.disk, "tmp"), 0o755))
	u.t.Cleanup(func() {
		n.stop(os.Kill)
		stopServing(n.disk)
		awaitNoProcessesIn(u.t, n.disk)
	})
	u.nodes = append(u.nodes, n)
	u.startNode(n, "--join", u.joinToken())
	return n
}

// startNode starts an agent, and waits until it has connected. The flags keep it apart from the others on this machine.
func (u *upkeep) startNode(n *upkeepNode, flags ...string) {
	arguments := []string{"agent", "--name", n.name, "--serve-port", "0", "--task-ports", "0", "--user-ids", "none", "--cpus", "8"}
	u.spawnWith(n.daemon, baseEnvironment(n.disk, "TMPDIR="+filepath.Join(n.disk, "tmp")), append(arguments, flags...)...)
	awaitSuccess(u.t, func() error {
		if wait.IsClosed(n.exited) {
			u.t.Fatalf("the agent of %s has exited", n.name)
		}
		if !strings.Contains(n.log()[n.logFrom:], "connected to the leader") {
			return fmt.Errorf("the agent of %s has not connected", n.name)
		}
		return nil
	})
}

// gatewayOf returns the address of a node's gateway. An agent that starts a second one has lost the first.
func (u *upkeep) gatewayOf(n *upkeepNode) (address string) {
	awaitSuccess(u.t, func() error {
		dirs, _ := filepath.Glob(filepath.Join(n.disk, ".local", "state", "weir", "serving", "*")) // The pattern is valid.
		if len(dirs) != 1 {
			u.t.Fatalf("%s has the serving directories %v", n.name, dirs)
		}
		info, err := discovery.Find(dirs[0])
		address = info.Address
		if address == "" {
			return errors.Join(fmt.Errorf("%s has no gateway", n.name), err)
		}
		return nil
	})
	return address
}

func (u *upkeep) restartNode(n *upkeepNode, flags ...string) {
	n.stop(syscall.SIGTERM)
	u.startNode(n, flags...)
}

func (u *upkeep) restartCoordinator(d *daemon, flags ...string) {
	d.stop(syscall.SIGTERM)
	u.start(d, flags...)
	u.awaitMembers(d)
}

// awaitMembers waits until a coordinator that has just started responds, and all have caught up.
func (u *upkeep) awaitMembers(started *daemon) {
	awaitSuccess(u.t, func() error {
		if wait.IsClosed(started.exited) {
			u.t.Fatalf("the coordinator at %s has exited", started.address())
		}
		if problem := u.membershipProblem(); problem != "" || u.memberAt(started) == nil || !isListening(started.address()) {
			return fmt.Errorf("the coordinator at %s is not back: %s", started.address(), problem)
		}
		return nil
	})
}

func (u *upkeep) restartAll() {
	for _, d := range u.coordinators {
		u.restartCoordinator(d)
	}
	for _, n := range u.nodes {
		before := u.gatewayOf(n)
		u.restartNode(n)
		if after := u.gatewayOf(n); after != before {
			u.t.Errorf("the gateway of %s has moved from %s to %s", n.name, before, after)
		}
	}
}

// letEachLead has every coordinator check all tokens as the leader.
func (u *upkeep) letEachLead() {
	for _, next := range u.coordinators {
		for leader := u.leader(); leader != next; leader = u.leader() {
			// The third one falls behind, so that only next can win the election.
			third := slices.DeleteFunc(u.others(next), func(d *daemon) bool { return d == leader })[0]
			third.stop(syscall.SIGTERM)
			u.work()
			leader.stop(os.Kill)
			u.start(third)
			u.members()
			u.start(leader)
			u.awaitMembers(leader)
		}
		u.checkLedger()
	}
}

// environmental are the checks of 'weir doctor --cluster' whose warnings describe the test's machine.
var environmental = []string{"disk", "sandbox", "isolation", "permissions", "preemption", "buckets"}

// problems returns the findings of 'weir doctor --cluster' that need an action, as "machine: check".
func (u *upkeep) problems() (problems []string, details string) {
	r := u.weir("doctor", "--cluster", "-o", "json")
	var findings []struct{ About, Check, State, Text string }
	if err := json.Unmarshal([]byte(r.stdout), &findings); err != nil {
		return []string{"no report"}, r.stderr
	}
	for _, f := range findings {
		isExpected := slices.Contains(environmental, f.Check) || (u.wasRestored && strings.Contains(f.Text, " lost in the last hour"))
		if f.State == "error" || (f.State == "warning" && !isExpected) {
			problems, details = append(problems, f.About+": "+f.Check), details+fmt.Sprintln(f)
		}
	}
	return problems, details
}

func (u *upkeep) awaitHealth() {
	awaitSuccess(u.t, func() error {
		if problems, details := u.problems(); len(problems) > 0 {
			return errors.New(details)
		}
		return nil
	})
	u.mustRun("doctor")
}

// forgetNode restarts the agents but one. The doctor must then report a problem with a check of that one, and its remedy follows.
func (u *upkeep) forgetNode(check string, flags ...string) {
	forgotten := u.nodes[u.random.IntN(len(u.nodes))]
	for _, n := range u.nodes {
		if n != forgotten {
			u.restartNode(n, flags...)
		}
	}
	awaitSuccess(u.t, func() error {
		if problems, details := u.problems(); !slices.Contains(problems, "node "+forgotten.name+": "+check) {
			return fmt.Errorf("%s is not shown as outdated:\n%s", forgotten.name, details)
		}
		return nil
	})
	u.restartNode(forgotten, flags...)
}

func (u *upkeep) replaceCoordinator() {
	old := u.victim()
	u.mustRun("coordinator", "remove", u.memberAt(old).GetId())
	old.stop(syscall.SIGTERM)
	d := u.newMachine("machine")
	u.coordinators[slices.Index(u.coordinators, old)] = d
	u.reconnect()
	u.rejoin(d)
	u.awaitMembers(d)
}

func (u *upkeep) moveCoordinator() {
	d := u.victim()
	d.stop(syscall.SIGTERM)
	d.port = reservePorts(u.t)
	u.start(d)
	u.reconnect()
	u.awaitMembers(d)
}

func (u *upkeep) maintainNode() {
	n := u.nodes[u.random.IntN(len(u.nodes))]
	u.mustRun("node", "drain", n.name)
	if dir, isDirectory := blob.DirectoryOf(u.storage); isDirectory { // A clean-up of empty files must not keep the agent from starting.
		run(u.t, "find", os.Environ(), filepath.Join(dir, "cluster"), "-type", "f", "-empty", "-delete")
	}
	u.restartNode(n)
	u.mustRun("node", "undrain", n.name)
}

func (u *upkeep) replaceNode() {
	old := u.nodes[u.random.IntN(len(u.nodes))]
	u.traffic.add(u.gatewayOf(u.addNode()))
	u.mustRun("node", "drain", old.name)
	u.traffic.remove(u.gatewayOf(old))
	u.mustRun("node", "rm", old.name)
	<-old.exited
	stopServing(old.disk)
	u.nodes = slices.DeleteFunc(u.nodes, func(n *upkeepNode) bool { return n == old })
}

func (u *upkeep) rotateSecret() {
	awaitSuccess(u.t, func() error {
		if progress := u.mustRun("admin", "rotate-secret"); !strings.Contains(progress, "no longer valid") {
			return errors.New(progress)
		}
		return nil
	})
	var secrets struct{ New string }
	content, err := os.ReadFile(filepath.Join(u.leader().dir(), "secrets.json"))
	u.check(errors.Join(err, json.Unmarshal(content, &secrets)))
	u.check(os.WriteFile(u.secretFile(), []byte(secrets.New), 0o600))
}

func (u *upkeep) changeStore() {
	if u.bucketAddress != "" {
		u.rotateKeys()
		return
	}
	for _, d := range u.coordinators {
		d.stop(syscall.SIGTERM)
	}
	forgetsNode := u.random.IntN(2) == 0
	for _, n := range u.nodes {
		if !forgetsNode {
			n.stop(syscall.SIGTERM)
		}
	}
	old, _ := blob.DirectoryOf(u.storage)
	moved := filepath.Join(u.home, "store-"+rand.Text())
	// A running agent may delete a temporary file during the copy.
	awaitSuccess(u.t, func() error { return errors.Join(os.RemoveAll(moved), copyTree(old, moved)) })
	u.storage = blob.DirectoryURL(moved)
	u.startAll("--storage", u.storage)
	u.awaitMembers(u.coordinators[0])
	if forgetsNode {
		u.forgetNode("store", "--storage", u.storage)
	} else {
		for _, n := range u.nodes {
			u.startNode(n, "--storage", u.storage)
		}
	}
	u.awaitHealth()
	u.check(os.Rename(old, old+".retired"))
}

// s3Admin runs an administrative command of the S3 server.
func (u *upkeep) s3Admin(arguments ...string) {
	server := []string{"admin", "--access", "weir", "--secret", "0123456789", "--endpoint-url", "http://" + u.bucketAddress}
	runTool(u.t, s3.Server(u.t), append(server, arguments...)...)
}

func (u *upkeep) newKeys() []string {
	id, secret := rand.Text(), rand.Text()
	u.s3Admin("create-user", "--access", id, "--secret", secret, "--role", "admin")
	return []string{"AWS_ACCESS_KEY_ID=" + id, "AWS_SECRET_ACCESS_KEY=" + secret}
}

func (u *upkeep) rotateKeys() {
	old := strings.TrimPrefix(u.keys[0], "AWS_ACCESS_KEY_ID=")
	u.keys = u.newKeys()
	for _, d := range u.coordinators {
		u.restartCoordinator(d)
	}
	u.forgetNode("keys")
	u.awaitHealth()
	u.s3Admin("delete-user", "--access", old)
}

func (u *upkeep) removeAdmin() {
	name := "admin" + fmt.Sprint(len(u.acknowledged.runs))
	created := u.mustRun("token", "create", "--user", name, "--team", "everywhere", "--role", "admin")
	leaver := *u.site
	leaver.token = regexp.MustCompile(`weir login ([^\s@]+)`).FindStringSubmatch(created)[1]
	invitation := leaver.joinToken()
	u.mustRun("token", "rm", "--user", name)
	r := u.weir("team", "rm", "--user", name)
	remedy := regexp.MustCompile(`revoke them with 'weir ([^']*)'`).FindStringSubmatch(r.stdout + r.stderr)
	if r.code != 0 || remedy == nil {
		u.t.Fatalf("the removal does not name the join token: %s%s", r.stdout, r.stderr)
	}
	u.mustRun(strings.Fields(remedy[1])...)
	u.acknowledged.revoked = append(u.acknowledged.revoked, leaver.token)
	laptop := u.newMachine("laptop")
	if r := run(u.t, u.program, baseEnvironment(laptop.disk), "agent", "--join", invitation, "--dir", laptop.dir(), "--metrics-listen", ""); r.code == 0 {
		u.t.Errorf("a revoked token has admitted a machine: %s", r.stderr)
	}
}

func (u *upkeep) restoreBackup() {
	u.wasRestored = true
	if u.random.IntN(2) == 0 {
		u.restore(restoreFromStore)
		return
	}
	file := filepath.Join(u.home, rand.Text()+".backup")
	u.mustRun("admin", "backup", file, "--with-secret")
	u.restore("admin restore " + file + " --storage URL --dir EMPTY_DIR")
}
