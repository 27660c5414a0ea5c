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
	"github.com/weir-ml/weir/coordinator/schedule"
)

var rewrite = flag.Bool("rewrite", false, "write what the queue answers to testdata")

// TestTranscripts plays the files of testdata. Lines that begin with a tab are the queue's answers; the others are comments (#) or one of
//
//	nodes NAME=CPU…                         all nodes
//	settings TEXT                           a QueueSettings in the text format of protocol buffers
//	submit NAME TEAM/PERSON NxCPU [WORD…]   a gang of N processes: low, high, training, timeout=D, grace=D, spare, repair, stalled
//	end NAME…                               holders are gone, or gangs cancelled; a preempted gang is queued again
//	silent [NAME…]                          nodes that do not answer
//	leader                                  a new queue goes on from what this one has recorded
//	after D                                 time passes
//	pass                                    plans are carried out until the queue is at rest
//	why NAME                                grounds, advice and the expected start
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
			s := &stage{T: t, queue: schedule.New(), now: curtain, gangs: make(map[string]schedule.Gang), holders: make(map[string]schedule.Holder)}
			for line := range strings.Lines(string(want)) {
				if !strings.HasPrefix(line, "\t") {
					s.text.WriteString(line)
					s.play(strings.Fields(line))
				}
			}
			if got := s.text.String(); *rewrite {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if got != string(want) {
				t.Errorf("the queue answers otherwise; -rewrite writes this:\n%s", got)
			}
		})
	}
}

var curtain = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

type stage struct {
	*testing.T
	queue    *schedule.Queue
	plan     *schedule.Plan
	now      time.Time
	nodes    []schedule.Node
	settings *weirv1.QueueSettings
	gangs    map[string]schedule.Gang
	holders  map[string]schedule.Holder
	text     strings.Builder
}

func (s *stage) say(format string, values ...any) { fmt.Fprintf(&s.text, "\t"+format+"\n", values...) }

func (s *stage) cpu(text string) schedule.Resources {
	cores, err := strconv.ParseFloat(text, 64)
	if err != nil {
		s.Fatal(err)
	}
	return schedule.Resources{CPUMillis: int64(1000 * cores)}
}

func (s *stage) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	if err != nil {
		s.Fatal(err)
	}
	return d
}

func (s *stage) play(words []string) {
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
			s.say("refused: %v", err)
		} else {
			s.settings = settings
			s.queue.Configure(settings)
		}
	case "submit":
		s.submit(rest[0], rest[1], rest[2], rest[3:])
	case "end":
		for _, name := range rest {
			s.queue.Put(name, nil, nil)
			if g := s.gangs[name]; s.holders[name].Tenure == schedule.Leaving {
				g.Since = s.now
				s.queue.Put(name, []schedule.Gang{g}, nil)
			}
			delete(s.holders, name)
		}
	case "silent":
		s.queue.SetSilent(rest)
	case "leader":
		next := schedule.New()
		next.SetNodes(s.nodes)
		next.Configure(s.settings)
		for _, w := range s.plan.Waiting {
			next.Put(w.Key, []schedule.Gang{*w.Gang}, nil)
		}
		for _, name := range slices.Sorted(maps.Keys(s.holders)) {
			next.Put(name, nil, []schedule.Holder{s.holders[name]})
		}
		next.Recall(s.queue.Usage(), s.queue.Heads())
		s.queue = next
	case "after":
		s.now = s.now.Add(s.duration(rest[0]))
	case "pass":
		s.pass()
	case "why":
		i := slices.IndexFunc(s.plan.Waiting, func(w schedule.Waiting) bool { return w.Key == rest[0] })
		for _, line := range append(s.plan.Grounds(i, s.queue.Shares()), s.plan.Advice(&s.plan.Waiting[i])...) {
			s.say("%s", line)
		}
		if at := s.plan.Expect(i+1, func(*schedule.Holder) time.Time { return time.Time{} })[i]; !at.IsZero() {
			s.say("expected in %v", at.Sub(s.now))
		}
	default:
		s.Fatalf("unknown command %q", command)
	}
}

func (s *stage) submit(name, owner, size string, words []string) {
	g := schedule.Gang{Key: name, Name: name, Since: s.now, Arrival: schedule.Arrival{Run: uint64(len(s.gangs))}}
	g.Team, g.Person, _ = strings.Cut(owner, "/")
	count, cores, _ := strings.Cut(size, "x")
	for range s.cpu(count).CPUMillis / 1000 {
		g.Places = append(g.Places, schedule.Place{Role: weirv1.Role_ROLE_WORKER, Resources: s.cpu(cores)})
	}
	kinds := map[string]schedule.Kind{"spare": schedule.Spare, "repair": schedule.Repair, "stalled": schedule.Stalled, "training": schedule.Start}
	for _, word := range words {
		if kind, known := kinds[word]; known {
			g.Kind, g.Preemptible = kind, true
		} else if timeout, has := strings.CutPrefix(word, "timeout="); has {
			g.Takes = s.duration(timeout)
		} else if grace, has := strings.CutPrefix(word, "grace="); has {
			g.Grace = s.duration(grace)
		} else {
			g.Priority = weirv1.Priority(weirv1.Priority_value["PRIORITY_"+strings.ToUpper(word)])
		}
	}
	s.gangs[name] = g
	s.queue.Put(name, []schedule.Gang{g}, nil)
}

func (s *stage) pass() {
	for acted := true; acted; acted = len(s.plan.Started)+len(s.plan.Preemptions) > 0 {
		s.plan = s.queue.Pass(s.now, schedule.Quick)
		placements := s.plan.Placements
		for _, g := range s.plan.Started {
			s.start(g, placements[:len(g.Places)])
			placements = placements[len(g.Places):]
		}
		for _, p := range s.plan.Preemptions {
			s.say("%s is preempted %s", p.Holder.Name, p.Reason())
			h := *p.Holder
			h.Tenure = schedule.Leaving
			s.hold(h)
		}
	}
	for i, w := range s.plan.Waiting {
		s.say("%s waits: %s", w.Name, s.plan.Reason(&s.plan.Waiting[i]))
	}
}

func (s *stage) start(g *schedule.Gang, placements []*weirv1.Placement) {
	h := schedule.Holder{Key: g.Key, Name: g.Name, Team: g.Team, Person: g.Person, Priority: g.Priority, Started: s.now, Saved: s.now}
	switch {
	case g.Kind == schedule.Spare:
		h.Tenure = schedule.UntilNeeded
	case g.Preemptible:
		h.Tenure = schedule.UntilPreempted
	}
	if g.Takes > 0 {
		h.Ends = s.now.Add(g.Takes)
	}
	held := make(map[string]schedule.Resources)
	for _, p := range placements {
		held[p.Node] = held[p.Node].Plus(g.Places[0].Resources)
		h.Note(p.BackfilledFor, p.Overdue, p.Guaranteed)
	}
	nodes, how := slices.Sorted(maps.Keys(held)), ""
	for _, node := range nodes {
		h.Held = append(h.Held, schedule.Holding{Node: node, Resources: held[node]})
	}
	if h.BackfilledFor != nil {
		how = ", backfilled before"
		for _, name := range slices.Sorted(maps.Keys(s.gangs)) {
			if other := s.gangs[name]; slices.Contains(h.BackfilledFor, other.Mark()) {
				how += " " + name
			}
		}
	}
	s.say("%s starts on %s%s", g.Name, strings.Join(nodes, " "), how)
	s.hold(h)
}

func (s *stage) hold(h schedule.Holder) {
	s.holders[h.Key] = h
	s.queue.Put(h.Key, nil, []schedule.Holder{h})
}

func TestPastUseOutlivesTheQueue(t *testing.T) {
	s := &stage{T: t, queue: schedule.New(), now: curtain, gangs: make(map[string]schedule.Gang), holders: make(map[string]schedule.Holder)}
	for _, line := range []string{"nodes a=4", "settings half_life {seconds: 3600}", "submit half red/ann 1x2", "pass", "after 1h", "pass"} {
		s.play(strings.Fields(line))
	}
	next := schedule.New()
	next.Configure(nil)
	next.Recall(s.queue.Usage(), nil)
	next.Pass(s.now.Add(schedule.DefaultHalfLife), schedule.Quick)
	// Half of the cluster for one half-life is a quarter, and after another one without use an eighth.
	if shares := next.Shares(); len(shares) != 2 || shares[1].Person != "ann" || fmt.Sprintf("%.6f", shares[1].Lately) != "0.125000" {
		t.Errorf("the next queue knows %v", shares)
	}
}

func TestAQuickPassSaysThatItHasLeftGangsOut(t *testing.T) {
	q := schedule.New()
	q.SetNodes([]schedule.Node{node("a", 3000, 8*gib)})
	busy := schedule.Holder{Held: []schedule.Holding{{Node: "a", Resources: schedule.Resources{CPUMillis: 2000}}}}
	var gangs []schedule.Gang
	for i := range schedule.QuickGangs + 1 {
		gangs = append(gangs, with(gang(fmt.Sprint(i), weirv1.Role_ROLE_WORKER, 2, gib), func(g *schedule.Gang) { g.Arrival.Step, g.Preemptible = i, true }))
	}
	gangs[schedule.QuickGangs].Places = gangs[schedule.QuickGangs].Places[:1]
	q.Put("", gangs, []schedule.Holder{busy})
	if plan := q.Pass(curtain, schedule.Quick); !plan.Partial || !plan.Unsure || len(plan.Started) > 0 {
		t.Errorf("a quick pass: partial %t, %d started", plan.Partial, len(plan.Started))
	}
	if plan := q.Pass(curtain, schedule.Full); plan.Partial || len(plan.Started) != 1 || len(plan.Waiting) != schedule.QuickGangs {
		t.Errorf("a full pass: partial %t, %d started, %d wait", plan.Partial, len(plan.Started), len(plan.Waiting))
	}
}
