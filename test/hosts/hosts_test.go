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

// cluster is what somebody makes by the page on operations.
type cluster struct {
	*lan
	coordinators, nodes []*machine
	daemons             []*daemon
	// laptop is where people work.
	laptop *machine
	// founder has a line for each way to join, as the first coordinator has written them down.
	loginLine, nodeLine string
}

// found makes a cluster of so many machines.
func found(t *testing.T, coordinators, nodes int) *cluster {
	t.Helper()
	l := newLAN(t)
	return l.found(l.bucket(200), coordinators, nodes)
}

// found creates a cluster whose blob store has this URL.
func (l *lan) found(storage string, coordinators, nodes int) *cluster {
	t, c := l.t, &cluster{lan: l}
	t.Helper()
	first := c.machine("first", 1)
	first.environment = keys
	c.coordinators = []*machine{first}
	c.daemons = append(c.daemons, first.starts("coordinator", "--host", first.address, "--storage", storage))
	steps := filepath.Join(first.home, "weir-coordinator", "first-steps")
	await(t, "the first steps", c.daemons, func() bool { _, err := os.Stat(steps); return err == nil })
	text, err := os.ReadFile(steps)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s", text)
	var joining []string
	for line := range strings.Lines(string(text)) {
		switch line = strings.TrimSpace(line); {
		case strings.HasPrefix(line, "weir login "):
			c.loginLine = line
		case strings.HasPrefix(line, "weir agent "):
			c.nodeLine = line
		case strings.HasPrefix(line, "weir coordinator "):
			joining = append(joining, line)
		}
	}
	for i, line := range joining[:coordinators-1] {
		m := c.machine(fmt.Sprintf("coordinator%d", i+2), i+2)
		c.coordinators = append(c.coordinators, m)
		c.daemons = append(c.daemons, m.starts(words(t, line)...))
	}
	for i := range nodes {
		m := c.machine(fmt.Sprintf("host%d", i+1), 11+i)
		c.nodes = append(c.nodes, m)
		c.daemons = append(c.daemons, m.starts(words(t, c.nodeLine)...))
	}
	c.laptop = c.machine("laptop", 100)
	if _, err := c.laptop.types(words(t, c.loginLine)...); err != nil { // TEMPORARY until there is weir login
		token, address, _ := strings.Cut(words(t, c.loginLine)[1], "@")
		c.laptop.environment = []string{"WEIR_TOKEN=" + token, "WEIR_ADDR=" + address}
	}
	return c
}

// ready waits until all machines belong to the cluster. Nobody has to type that.
func (c *cluster) ready() {
	c.t.Helper()
	typed := c.typed
	defer func() { c.typed = typed }()
	await(c.t, "all nodes and coordinators", c.daemons, func() bool {
		nodes, err := c.laptop.types("node", "ls")
		members, err2 := c.laptop.types("coordinator", "ls")
		return err == nil && err2 == nil && strings.Count(nodes, "ready") == len(c.nodes) && strings.Count(members, "follower") == len(c.coordinators)-1
	})
}

func TestSixEmptyMachinesTrainAndServe(t *testing.T) {
	t.Parallel()
	c := found(t, 3, 3)
	c.ready()
	folder, err := filepath.Abs("../../examples/flights")
	if err != nil {
		t.Fatal(err)
	}
	flights := filepath.Join(c.laptop.home, "flights.csv")
	writeFlights(t, flights)
	c.laptop.mustType("submit", filepath.Join(folder, "flights.yaml"), "--param", "data="+flights, "--set", "machine.partitions=3", "--set", "machine.servers=3", "--watch")
	if answer := c.laptop.mustType("predict", "flights", "ORD,DEN,2001-06-30 18:05,888"); !strings.Contains(answer, "15") {
		t.Errorf("the model answers %q", answer)
	}
	// Applications ask any machine with an agent, by a token.
	token := strings.TrimSpace(c.laptop.mustType("api", "--token"))
	for _, m := range c.nodes {
		ask := c.laptop.command(t.Context(), "curl", "--silent", "--show-error", "--insecure", "--max-time", "20", "--header", "Authorization: Bearer "+token, "https://"+m.address+":8000/v1/models/flights:predict",
			"--data", `{"instances": [{"origin": "ORD", "destination": "DEN", "date": "2001-06-30 18:05", "distance": 888}]}`)
		if answer, err := ask.CombinedOutput(); err != nil || !strings.Contains(string(answer), `"predictions"`) {
			t.Errorf("%s answers others: %v\n%s", m.name, err, answer)
		}
	}
	if c.typed > 10 {
		t.Errorf("it took %d commands", c.typed)
	}
	worked := make(map[string]bool)
	var shown any
	if err := json.Unmarshal([]byte(c.laptop.mustType("run", "show", "-o", "json")), &shown); err != nil {
		t.Fatal(err)
	}
	collect(shown, "node", worked)
	for _, m := range c.nodes {
		if !worked[m.name] {
			t.Errorf("%s had no part in the training: %v", m.name, worked)
		}
	}
	c.laptop.mustType("doctor", "--cluster")
}

// collect finds all texts under a name in what JSON has given.
func collect(value any, name string, found map[string]bool) {
	switch value := value.(type) {
	case map[string]any:
		for key, inner := range value {
			if text, ok := inner.(string); ok && key == name {
				found[text] = true
			}
			collect(inner, name, found)
		}
	case []any:
		for _, inner := range value {
			collect(inner, name, found)
		}
	}
}

// writeFlights makes flights of the form of the real ones. They are late in the evening, and from some airports.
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

// Each mistake ends in a sentence that says what to do, and leaves no trace on the machine.
func TestMistakesOfNewcomers(t *testing.T) {
	t.Parallel()
	c := found(t, 1, 1)
	c.ready()
	other := found(t, 1, 0) // another cluster, on another wire
	theirToken, _, _ := strings.Cut(words(t, other.nodeLine)[2], "@")
	ourToken, place, _ := strings.Cut(words(t, c.nodeLine)[2], "@")
	short := words(t, strings.TrimSpace(c.laptop.mustType("node", "token", "--ttl", "1ms")))[2]
	for i, mistake := range []struct {
		name      string
		arguments []string
		says      string
	}{
		{"nobody answers there", []string{"--join", ourToken + "@10.77.0.99:7070"}, "cannot reach a coordinator at 10.77.0.99:7070"},
		{"the port is another one", []string{"--join", ourToken + "@10.77.0.1:7071"}, "the connection was refused"},
		{"the token is of another cluster", []string{"--join", theirToken + "@" + place}, "does not belong to the cluster that issued this token"},
		{"the token has lost its end", []string{"--join", ourToken[:len(ourToken)-4] + "@" + place}, "invalid token"},
		{"the token has lost its beginning", []string{"--join", ourToken[8:] + "@" + place}, "copy the whole line"},
		{"the place is missing", []string{"--join", ourToken}, "TOKEN@HOST:PORT"},
		{"the time of the token is over", []string{"--join", short}, "expired"},
		{"the name is taken", []string{"--join", ourToken + "@" + place, "--name", "host1"}, "choose another name with --name"},
		{"the address is that of another machine", []string{"--join", ourToken + "@" + place, "--host", "10.77.0.1"}, "is not an address of this machine, which has 10.77.0."},
		{"there is no invitation", nil, "'weir node token'"},
		{"the token is for agents", []string{"coordinator", "--join", ourToken + "@" + place}, "'weir node token --coordinator'"},
	} {
		t.Run(mistake.name, func(t *testing.T) {
			m := c.machine(fmt.Sprintf("late%d", i), 20+i)
			arguments := mistake.arguments
			if len(arguments) == 0 || arguments[0] != "coordinator" {
				arguments = append([]string{"agent"}, arguments...)
			}
			if said := m.starts(arguments...).fails(); !strings.Contains(said, mistake.says) {
				t.Errorf("it says\n%s", said)
			}
		})
	}
	if nodes := c.laptop.mustType("node", "ls"); strings.Contains(nodes, "late") {
		t.Errorf("somebody has joined all the same:\n%s", nodes)
	}

	t.Run("others do not reach the address", func(t *testing.T) {
		m := c.machine("closed", 40)
		c.ip("-n", m.prefix+m.name, "addr", "add", "10.99.0.1/32", "dev", "lo")
		said := m.starts("agent", "--join", ourToken+"@"+place, "--host", "10.99.0.1", "--task-ports", "20100-20200").fails()
		if !strings.Contains(said, "coordinator c1 cannot reach this machine at 10.99.0.1:20") || !strings.Contains(said, "connect to ports 20100-20200") {
			t.Errorf("it says\n%s", said)
		}
	})

	t.Run("the node is removed", func(t *testing.T) {
		c.laptop.mustType("node", "rm", "host1", "--force")
		if said := c.daemons[1].fails(); !strings.Contains(said, "this node was removed from the cluster") {
			t.Errorf("it says\n%s", said)
		}
		if nodes := c.laptop.mustType("node", "ls"); strings.Contains(nodes, "host1") {
			t.Errorf("it is still there:\n%s", nodes)
		}
		// The old line lets it in anew, as long as the token counts.
		again := c.nodes[0].starts(words(t, c.nodeLine)...)
		await(t, "the node", []*daemon{again}, func() bool { return strings.Contains(c.laptop.mustType("node", "ls"), "ready") })
	})
}
