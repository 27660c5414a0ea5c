//go:build linux

package hosts

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// cluster is a cluster that was set up by following docs/operations/cluster.md.
type cluster struct {
	*lan
	coordinators, nodes []*machine
	daemons             []*daemon
	// laptop is the user's machine.
	laptop *machine
	// loginLine and nodeLine are the commands for users and agents that the first coordinator wrote to its first-steps
	// file.
	loginLine, nodeLine string
}

// setUpCluster creates a cluster on a new LAN, with a shared directory as its blob store.
func setUpCluster(t *testing.T, coordinators, nodes int) *cluster {
	t.Helper()
	l := newLAN(t)
	return l.setUpCluster("file://"+filepath.Join(l.dir, "store"), coordinators, nodes)
}

// setUpCluster creates a cluster whose blob store has the URL storage.
func (l *lan) setUpCluster(storage string, coordinators, nodes int) *cluster {
	t, c := l.t, &cluster{lan: l}
	t.Helper()
	first := c.addMachine("first", 1)
	first.environment = s3Credentials
	c.coordinators = []*machine{first}
	c.daemons = append(c.daemons, first.startDaemon("coordinator", "--host", first.address, "--storage", storage))
	steps := filepath.Join(first.home, "weir-coordinator", "first-steps")
	await(t, "the first steps", c.daemons, func() bool { _, err := os.Stat(steps); return err == nil })
	text, err := os.ReadFile(steps)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s", text)
	var joining []string
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, "weir login "):
			c.loginLine = line
		case strings.HasPrefix(line, "weir agent "):
			c.nodeLine = line
		case strings.HasPrefix(line, "weir coordinator "):
			joining = append(joining, line)
		}
	}
	for i, line := range joining[:coordinators-1] {
		m := c.addMachine(fmt.Sprintf("coordinator%d", i+2), i+2)
		c.coordinators = append(c.coordinators, m)
		c.daemons = append(c.daemons, m.startDaemon(weirArgs(t, line)...))
	}
	for i := range nodes {
		m := c.addMachine(fmt.Sprintf("host%d", i+1), 11+i)
		c.nodes = append(c.nodes, m)
		c.daemons = append(c.daemons, m.startDaemon(weirArgs(t, c.nodeLine)...))
	}
	c.laptop = c.addMachine("laptop", 100)
	if _, err := c.laptop.run(weirArgs(t, c.loginLine)...); err != nil { // If the login fails, pass the token in the environment.
		token, address, _ := strings.Cut(weirArgs(t, c.loginLine)[1], "@")
		c.laptop.environment = []string{"WEIR_TOKEN=" + token, "WEIR_ADDR=" + address}
	}
	return c
}

// awaitReady waits until all machines have joined. Its commands do not count toward numCommands.
func (c *cluster) awaitReady() {
	c.t.Helper()
	numCommands := c.numCommands
	defer func() { c.numCommands = numCommands }()
	await(c.t, "all nodes and coordinators", c.daemons, func() bool {
		nodes, err := c.laptop.run("node", "ls")
		members, err2 := c.laptop.run("coordinator", "ls")
		return err == nil && err2 == nil && strings.Count(nodes, "ready") == len(c.nodes) && strings.Count(members, "follower") == len(c.coordinators)-1
	})
}

func TestSixEmptyMachinesTrainAndServe(t *testing.T) {
	t.Parallel()
	l := newLAN(t)
	c := l.setUpCluster(l.startBucket(200), 3, 3)
	c.awaitReady()
	dir, err := filepath.Abs("../../examples/flights")
	if err != nil {
		t.Fatal(err)
	}
	flights := filepath.Join(c.laptop.home, "flights.csv")
	writeFlights(t, flights)
	c.laptop.mustRun("submit", filepath.Join(dir, "flights.yaml"), "--param", "data="+flights, "--set", "machine.partitions=3", "--set", "machine.servers=3", "--watch")
	if response := c.laptop.mustRun("predict", "flights", "ORD,DEN,2001-06-30 18:05,888"); !strings.Contains(response, "15") {
		t.Errorf("unexpected prediction %q", response)
	}
	// Applications can call the gateway on any node with a token.
	token := strings.TrimSpace(c.laptop.mustRun("api", "--token"))
	for _, m := range c.nodes {
		curl := c.laptop.command(t.Context(), "curl", "--silent", "--show-error", "--insecure", "--max-time", "20", "--header", "Authorization: Bearer "+token, "https://"+m.address+":8000/v1/models/flights:predict",
			"--data", `{"instances": [{"origin": "ORD", "destination": "DEN", "date": "2001-06-30 18:05", "distance": 888}]}`)
		if response, err := curl.CombinedOutput(); err != nil || !strings.Contains(string(response), `"predictions"`) {
			t.Errorf("prediction request to %s: %v\n%s", m.name, err, response)
		}
	}
	if c.numCommands > 10 {
		t.Errorf("the setup took %d commands, want at most 10", c.numCommands)
	}
	usedNodes := make(map[string]bool)
	var shown any
	if err := json.Unmarshal([]byte(c.laptop.mustRun("run", "show", "-o", "json")), &shown); err != nil {
		t.Fatal(err)
	}
	collectStrings(shown, "node", usedNodes)
	for _, m := range c.nodes {
		if !usedNodes[m.name] {
			t.Errorf("%s ran no task of the run: %v", m.name, usedNodes)
		}
	}
	c.laptop.mustRun("doctor", "--cluster")
}

// collectStrings adds to found all string values of the key name in decoded JSON, at any depth.
func collectStrings(value any, name string, found map[string]bool) {
	switch value := value.(type) {
	case map[string]any:
		for key, inner := range value {
			if text, ok := inner.(string); ok && key == name {
				found[text] = true
			}
			collectStrings(inner, name, found)
		}
	case []any:
		for _, inner := range value {
			collectStrings(inner, name, found)
		}
	}
}

// writeFlights writes synthetic data with the columns of examples/flights. The delay depends on the hour and the
// origin.
func writeFlights(t *testing.T, path string) {
	t.Helper()
	airports := []string{"ORD", "DEN", "ATL", "LAX", "JFK", "SEA", "BOS", "MIA"}
	random := rand.New(rand.NewPCG(1, 1))
	var text strings.Builder
	text.WriteString("date,delay,distance,origin,destination\n")
	for at := time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC); at.Month() < time.July; at = at.Add(10 * time.Minute) {
		from, to := random.IntN(len(airports)), random.IntN(len(airports))
		delay := 3*at.Hour() - 40 + 10*(from%3) + random.IntN(20)
		fmt.Fprintf(&text, "%s,%d,%d,%s,%s\n", at.Format("2006-01-02 15:04"), delay, 100+100*((from+to)%20), airports[from], airports[to])
	}
	if err := os.WriteFile(path, []byte(text.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

// Each mistake in a join command produces an error that explains the fix, and the machine does not join.
func TestJoinMistakesAreExplained(t *testing.T) {
	t.Parallel()
	c := setUpCluster(t, 1, 1)
	c.awaitReady()
	other := setUpCluster(t, 1, 0) // on a separate LAN
	theirToken, _, _ := strings.Cut(weirArgs(t, other.nodeLine)[2], "@")
	ourToken, address, _ := strings.Cut(weirArgs(t, c.nodeLine)[2], "@")
	expiredToken := weirArgs(t, strings.TrimSpace(c.laptop.mustRun("node", "token", "--ttl", "1ms")))[2]
	for i, mistake := range []struct {
		name      string
		arguments []string
		want      string
	}{
		{"unreachable host", []string{"--join", ourToken + "@10.77.0.99:7070"}, "cannot reach a coordinator at 10.77.0.99:7070"},
		{"wrong port", []string{"--join", ourToken + "@10.77.0.1:7071"}, "the connection was refused"},
		{"token of another cluster", []string{"--join", theirToken + "@" + address}, "does not belong to the cluster that issued this token"},
		{"token truncated at the end", []string{"--join", ourToken[:len(ourToken)-4] + "@" + address}, "invalid token"},
		{"token truncated at the start", []string{"--join", ourToken[8:] + "@" + address}, "copy the whole line"},
		{"missing address", []string{"--join", ourToken}, "TOKEN@HOST:PORT"},
		{"expired token", []string{"--join", expiredToken}, "expired"},
		{"duplicate name", []string{"--join", ourToken + "@" + address, "--name", "host1"}, "choose another name with --name"},
		{"address of another machine", []string{"--join", ourToken + "@" + address, "--host", "10.77.0.1"}, "is not an address of this machine, which has 10.77.0."},
		{"no token", nil, "'weir node token'"},
		{"agent token for a coordinator", []string{"coordinator", "--join", ourToken + "@" + address}, "'weir node token --coordinator'"},
	} {
		t.Run(mistake.name, func(t *testing.T) {
			m := c.addMachine(fmt.Sprintf("late%d", i), 20+i)
			arguments := mistake.arguments
			if len(arguments) == 0 || arguments[0] != "coordinator" {
				arguments = append([]string{"agent"}, arguments...)
			}
			if output := m.startDaemon(arguments...).awaitFailure(); !strings.Contains(output, mistake.want) {
				t.Errorf("unexpected output:\n%s", output)
			}
		})
	}
	if nodes := c.laptop.mustRun("node", "ls"); strings.Contains(nodes, "late") {
		t.Errorf("a machine joined despite its mistake:\n%s", nodes)
	}

	t.Run("unreachable advertised address", func(t *testing.T) {
		m := c.addMachine("closed", 40)
		if output, err := m.command(t.Context(), "ip", "addr", "add", "10.99.0.1/32", "dev", "lo").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, output)
		}
		output := m.startDaemon("agent", "--join", ourToken+"@"+address, "--host", "10.99.0.1", "--task-ports", "20100-20200").awaitFailure()
		if !strings.Contains(output, "coordinator c1 cannot reach this machine at 10.99.0.1:20") || !strings.Contains(output, "connect to ports 20100-20200") {
			t.Errorf("unexpected output:\n%s", output)
		}
	})

	t.Run("the node is removed", func(t *testing.T) {
		c.laptop.mustRun("node", "rm", "host1", "--force")
		if output := c.daemons[1].awaitFailure(); !strings.Contains(output, "this node was removed from the cluster") {
			t.Errorf("unexpected output:\n%s", output)
		}
		if nodes := c.laptop.mustRun("node", "ls"); strings.Contains(nodes, "host1") {
			t.Errorf("the removed node is still listed:\n%s", nodes)
		}
		// The node can rejoin with the original command while the token is valid.
		restarted := c.nodes[0].startDaemon(weirArgs(t, c.nodeLine)...)
		await(t, "the node", []*daemon{restarted}, func() bool { return strings.Contains(c.laptop.mustRun("node", "ls"), "ready") })
	})
}
