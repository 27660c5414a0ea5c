package schedule_test

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/schedule"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the transcripts in testdata")

// TestTranscripts runs the golden transcripts in testdata. Lines that start with a tab are the expected output. The
// others are comments (#) or commands:
//
//	nodes NAME=CPU…                       set the nodes
//	settings TEXT                         apply a QueueSettings in protobuf text format
//	submit NAME TEAM/USER NxCPU [WORD…]   add a gang of N processes; WORD is low, high, training,
//	                                      timeout=D, grace=D, spare, repair or stalled
//	end NAME…                             finish allocations or cancel gangs; requeues a preempted gang
//	silent [NAME…]                        set the unresponsive nodes
//	leader                                restore a new queue from this one, as after a failover
//	after D                               advance the clock
//	pass                                  apply plans until nothing changes
//	why NAME                              print the position, advice and estimated start
func TestTranscripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no transcripts", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			s := &harness{T: t, queue: schedule.New(), now: startTime, gangs: make(map[string]schedule.Gang), allocs: make(map[string]schedule.Allocation)}
			for line := range strings.Lines(string(want)) {
				if !strings.HasPrefix(line, "\t") {
					s.out.WriteString(line)
					s.exec(strings.Fields(line))
				}
			}
			if got := s.out.String(); *rewrite {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if got != string(want) {
				t.Errorf("output differs from the transcript; -rewrite would write:\n%s", got)
			}
		})
	}
}

var startTime = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

type harness struct {
	*testing.T
	queue    *schedule.Queue
	plan     *schedule.Plan
	now      time.Time
	nodes    []schedule.Node
	settings *weirv1.QueueSettings
	gangs    map[string]schedule.Gang
	allocs   map[string]schedule.Allocation
	out      strings.Builder
}

func (s *harness) printf(format string, values ...any) {
	fmt.Fprintf(&s.out, "\t"+format+"\n", values...)
}

func (s *harness) cpu(text string) schedule.Resources {
	cores, err := strconv.ParseFloat(text, 64)
	if err != nil {
		s.Fatal(err)
	}
	return schedule.Resources{CPUMillis: int64(1000 * cores)}
}

func (s *harness) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	if err != nil {
		s.Fatal(err)
	}
	return d
}

func (s *harness) exec(words []string) {
	if len(words) == 0 || words[0] == "#" {
		return
	}
	switch command, rest := words[0], words[1:]; command {
	case "nodes":
		var nodes []schedule.Node
		for _, word := range rest {
			name, cores, _ := strings.Cut(word, "=")
			nodes = append(nodes, schedule.Node{Name: name, Capacity: s.cpu(cores)})
		}
		s.nodes = nodes
		s.queue.SetNodes(nodes)
	case "settings":
		settings := new(weirv1.QueueSettings)
		if err := prototext.Unmarshal([]byte(strings.Join(rest, " ")), settings); err != nil {
			s.Fatal(err)
		}
		if err := schedule.CheckSettings(settings); err != nil {
			s.printf("refused: %v", err)
		} else {
			s.settings = settings
			s.queue.Configure(settings)
		}
	case "submit":
		s.submit(rest[0], rest[1], rest[2], rest[3:])
	case "end":
		for _, name := range rest {
			s.queue.Put(name, nil, nil)
			g := s.gangs[name]
			if s.allocs[name].Preemptibility == schedule.Leaving {
				g.Since = s.now
				s.queue.Put(name, []schedule.Gang{g}, nil)
			}
			delete(s.allocs, name)
		}
	case "silent":
		s.queue.SetUnresponsive(rest)
	case "leader":
		next := schedule.New()
		next.SetNodes(s.nodes)
		next.Configure(s.settings)
		for _, w := range s.plan.Waiting {
			next.Put(w.Key, []schedule.Gang{*w.Gang}, nil)
		}
		for _, name := range slices.Sorted(maps.Keys(s.allocs)) {
			next.Put(name, nil, []schedule.Allocation{s.allocs[name]})
		}
		next.Restore(s.queue.Usage(), s.queue.Heads())
		s.queue = next
	case "after":
		s.now = s.now.Add(s.duration(rest[0]))
	case "pass":
		s.pass()
	case "why":
		i := slices.IndexFunc(s.plan.Waiting, func(w schedule.Waiting) bool { return w.Key == rest[0] })
		for _, line := range append(s.plan.ExplainPosition(i, s.queue.Shares()), s.plan.Advice(&s.plan.Waiting[i])...) {
			s.printf("%s", line)
		}
		if at := s.plan.EstimateStarts(i+1, func(*schedule.Allocation) time.Time { return time.Time{} })[i]; !at.IsZero() {
			s.printf("expected in %v", at.Sub(s.now))
		}
	default:
		s.Fatalf("unknown command %q", command)
	}
}

func (s *harness) submit(name, owner, size string, words []string) {
	g := schedule.Gang{Key: name, Name: name, Since: s.now, Arrival: schedule.Arrival{Run: uint64(len(s.gangs))}}
	g.Team, g.User, _ = strings.Cut(owner, "/")
	count, cores, _ := strings.Cut(size, "x")
	for range s.cpu(count).CPUMillis / 1000 {
		g.Tasks = append(g.Tasks, schedule.Task{Role: weirv1.Role_ROLE_WORKER, Resources: s.cpu(cores)})
	}
	kinds := map[string]schedule.Kind{"spare": schedule.Spare, "repair": schedule.Repair, "stalled": schedule.Stalled, "training": schedule.Start}
	for _, word := range words {
		if kind, known := kinds[word]; known {
			g.Kind, g.Preemptible = kind, true
		} else if timeout, ok := strings.CutPrefix(word, "timeout="); ok {
			g.TimeLimit = s.duration(timeout)
		} else if grace, ok := strings.CutPrefix(word, "grace="); ok {
			g.Grace = s.duration(grace)
		} else {
			g.Priority = weirv1.Priority(weirv1.Priority_value["PRIORITY_"+strings.ToUpper(word)])
		}
	}
	s.gangs[name] = g
	s.queue.Put(name, []schedule.Gang{g}, nil)
}

func (s *harness) pass() {
	for changed := true; changed; changed = len(s.plan.Started)+len(s.plan.Preemptions) > 0 {
		s.plan = s.queue.Pass(s.now, schedule.Quick)
		placements := s.plan.Placements
		for _, g := range s.plan.Started {
			s.start(g, placements[:len(g.Tasks)])
			placements = placements[len(g.Tasks):]
		}
		for _, p := range s.plan.Preemptions {
			s.printf("%s is preempted %s", p.Victim.Name, p.Reason())
			al := *p.Victim
			al.Preemptibility = schedule.Leaving
			s.addAllocation(al)
		}
	}
	for i, w := range s.plan.Waiting {
		s.printf("%s waits: %s", w.Name, s.plan.Reason(&s.plan.Waiting[i]))
	}
}

func (s *harness) start(g *schedule.Gang, placements []*weirv1.Placement) {
	al := schedule.Allocation{Key: g.Key, Name: g.Name, Team: g.Team, User: g.User, Priority: g.Priority, Started: s.now, Saved: s.now}
	switch {
	case g.Kind == schedule.Spare:
		al.Preemptibility = schedule.UntilNeeded
	case g.Preemptible:
		al.Preemptibility = schedule.UntilPreempted
	}
	if g.TimeLimit > 0 {
		al.Ends = s.now.Add(g.TimeLimit)
	}
	held := make(map[string]schedule.Resources)
	for _, p := range placements {
		held[p.Node] = held[p.Node].Plus(g.Tasks[0].Resources)
		al.AddMarks(p.BackfilledFor, p.Overdue, p.Guaranteed)
	}
	nodes, suffix := slices.Sorted(maps.Keys(held)), ""
	for _, node := range nodes {
		al.Held = append(al.Held, schedule.NodeUsage{Node: node, Resources: held[node]})
	}
	if al.BackfilledFor != nil {
		suffix = ", backfilled before"
		for _, name := range slices.Sorted(maps.Keys(s.gangs)) {
			if other := s.gangs[name]; slices.Contains(al.BackfilledFor, other.Mark()) {
				suffix += " " + name
			}
		}
	}
	s.printf("%s starts on %s%s", g.Name, strings.Join(nodes, " "), suffix)
	s.addAllocation(al)
}

func (s *harness) addAllocation(al schedule.Allocation) {
	s.allocs[al.Key] = al
	s.queue.Put(al.Key, nil, []schedule.Allocation{al})
}

func TestPastUsageIsRestored(t *testing.T) {
	s := &harness{T: t, queue: schedule.New(), now: startTime, gangs: make(map[string]schedule.Gang), allocs: make(map[string]schedule.Allocation)}
	for _, line := range []string{"nodes a=4", "settings half_life {seconds: 3600}", "submit half red/ann 1x2", "pass", "after 1h", "pass"} {
		s.exec(strings.Fields(line))
	}
	next := schedule.New()
	next.Configure(nil)
	next.Restore(s.queue.Usage(), nil)
	next.Pass(s.now.Add(schedule.DefaultHalfLife), schedule.Quick)
	// Half of the cluster for one half-life averages to 1/4, which decays to 1/8 over an idle half-life.
	if shares := next.Shares(); len(shares) != 2 || shares[1].Person != "ann" || fmt.Sprintf("%.6f", shares[1].Lately) != "0.125000" {
		t.Errorf("restored shares = %v, want 0.125 for ann", shares)
	}
}

func TestQuickPassReportsPartialPlan(t *testing.T) {
	q := schedule.New()
	q.SetNodes([]schedule.Node{node("a", 3000, 8*gib)})
	busy := schedule.Allocation{Held: []schedule.NodeUsage{{Node: "a", Resources: schedule.Resources{CPUMillis: 2000}}}}
	var gangs []schedule.Gang
	const last = 2 * schedule.QuickGangs
	for i := range last + 1 { // All shapes differ, so none can be skipped.
		gangs = append(gangs, withChange(gang(fmt.Sprint(i), weirv1.Role_ROLE_WORKER, 2, gib+int64(i)), func(g *schedule.Gang) { g.Arrival.Step, g.Preemptible = i, true }))
	}
	gangs[last].Tasks = gangs[last].Tasks[:1]
	q.Put("", gangs, []schedule.Allocation{busy})
	if plan := q.Pass(startTime, schedule.Quick); !plan.Partial || !plan.Inconclusive || len(plan.Started) > 0 {
		t.Errorf("a quick pass: partial %t, %d started", plan.Partial, len(plan.Started))
	}
	if plan := q.Pass(startTime, schedule.Full); plan.Partial || len(plan.Started) != 1 || len(plan.Waiting) != last {
		t.Errorf("a full pass: partial %t, %d started, %d wait", plan.Partial, len(plan.Started), len(plan.Waiting))
	}
}
