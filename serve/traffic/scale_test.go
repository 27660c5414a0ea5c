package traffic

import (
	"bufio"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"
)

// fleet simulates the replicas of a model that takes some time for each request, in steps of a millisecond.
type fleet struct {
	cost     int  // ms
	atOnce   int  // requests that a replica computes at the same time
	turns    bool // they are computed one after the other all the same, and each seems to take longer
	start    int  // ms until a new replica answers
	replicas []*replica
	held     []int // requests that wait at the gateway since no replica takes them, by the time of their arrival

	arrived, answered, slowest int
}

type replica struct {
	ready int
	work  []span
	queue []int // times of arrival
	until int   // when it takes no more requests; 0 if it stays
}

func (r *replica) takes(now int) bool { return r.until == 0 || now < r.until }

// span is when a request began to be computed, and when it ends.
type span struct{ begin, end int }

func (f *fleet) scale(now, wanted int) {
	n := 0
	for _, r := range f.replicas {
		if r.until > 0 {
			continue
		}
		if n++; n > wanted {
			r.until = now + f.start // Gateways hear of it as late as of a new one.
		}
	}
	for ; n < wanted; n++ {
		f.replicas = append(f.replicas, &replica{ready: now + f.start})
	}
}

// room is how many requests wait at a replica before it takes no more.
const room = 4

// give hands a request to the least busy replica, if one takes it.
func (f *fleet) give(at, now int) bool {
	var best *replica
	for _, r := range f.replicas {
		if r.ready <= now && r.takes(now) && (best == nil || len(r.work)+len(r.queue) < len(best.work)+len(best.queue)) {
			best = r
		}
	}
	if best == nil || len(best.queue) >= room*f.atOnce {
		return false
	}
	best.queue = append(best.queue, at)
	return true
}

// run lets a millisecond pass, and adds up what replicas have.
func (f *fleet) run(now int, working, busy *int) {
	for len(f.held) > 0 && f.give(f.held[0], now) {
		f.held = f.held[1:]
	}
	kept := f.replicas[:0]
	for _, r := range f.replicas {
		running := r.work[:0]
		for _, w := range r.work {
			if w.end > now {
				running = append(running, w)
			} else {
				f.answered++
				*busy += w.end - w.begin
			}
		}
		r.work = running
		for len(r.queue) > 0 && len(r.work) < f.atOnce {
			end := now + f.cost
			if f.turns && len(r.work) > 0 {
				end = r.work[len(r.work)-1].end + f.cost
			}
			f.slowest = max(f.slowest, end-r.queue[0])
			r.work, r.queue = append(r.work, span{now, end}), r.queue[1:]
		}
		*working += len(r.work) + len(r.queue)
		if r.takes(now) || len(r.work)+len(r.queue) > 0 {
			kept = append(kept, r)
		}
	}
	f.replicas = kept
}

// String tells how many replicas there were, and for how many seconds.
func (h *history) String() (text string) {
	for i, n := 0, 0; i < len(h.replicas); i += n {
		for n = 0; i+n < len(h.replicas) && h.replicas[i+n] == h.replicas[i]; {
			n++
		}
		text += fmt.Sprintf(" %d×%ds", h.replicas[i], n)
	}
	return text
}

// history is what has become of a load: the number of replicas in each second, and how often it changed.
type history struct {
	replicas []int
	changes  int
	fleet
}

// follow lets a scaler follow a load, given in requests a second for each second.
func follow(seed uint64, f fleet, bounds Range, load []float64) history {
	r := rand.New(rand.NewPCG(seed, 4))
	h := history{fleet: f}
	var s Scaler
	now, replicas := 0, bounds.Min
	h.start, f.start = 0, h.start
	h.scale(0, int(replicas))
	h.start = f.start
	begin := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, rate := range load {
		arrived, answered, working, busy, waiting := h.arrived, h.answered, 0, 0, 0
		for range 1000 {
			now++
			for range poisson(r, rate/1000) {
				h.arrived++
				h.held = append(h.held, now)
			}
			h.run(now, &working, &busy)
			waiting += len(h.held)
		}
		wanted, why := s.Decide(bounds, replicas, Demand{
			Period: time.Second, Waiting: float64(waiting) / 1000, Working: float64(working) / 1000, Busy: float64(busy) / 1000,
			Arrived: uint64(h.arrived - arrived), Answered: uint64(h.answered - answered),
		}, begin.Add(time.Duration(now)*time.Millisecond))
		if (wanted != replicas) != (why != "") || wanted < bounds.Min || wanted > bounds.Max {
			panic(fmt.Sprintf("from %d to %d: %q", replicas, wanted, why))
		}
		if wanted != replicas {
			h.changes++
			replicas = wanted
			h.scale(now, int(wanted))
		}
		h.replicas = append(h.replicas, int(replicas))
	}
	return h
}

func poisson(r *rand.Rand, mean float64) int {
	n, p, limit := 0, r.Float64(), math.Exp(-mean)
	for p > limit {
		n++
		p *= r.Float64()
	}
	return n
}

// seconds makes a load: each pair is a number of seconds and the requests in each of them.
func seconds(pairs ...float64) (load []float64) {
	for i := 0; i < len(pairs); i += 2 {
		for range int(pairs[i]) {
			load = append(load, pairs[i+1])
		}
	}
	return load
}

func wave(length, period int, low, high float64) (load []float64) {
	for i := range length {
		load = append(load, low+(high-low)*(1-math.Cos(2*math.Pi*float64(i)/float64(period)))/2)
	}
	return load
}

// twentyMS is a model that waits 20 ms, one request after the other.
var twentyMS = fleet{cost: 20, atOnce: 1, start: 300}

func TestReplicasFollowTheLoad(t *testing.T) {
	for seed := range uint64(tests(20, 1000)) {
		// Eight times as much as one replica does well, and then nothing.
		h := follow(seed, twentyMS, Range{0, 12}, seconds(30, 30, 30, 240, 30, 0))
		if n := h.replicas[28]; n < 1 || n > 2 {
			t.Errorf("seed %d: %d replicas for 30 requests a second", seed, n)
		}
		if n := h.replicas[30+4]; n < 6 {
			t.Errorf("seed %d: %d replicas 5 s after the load has grown", seed, n)
		}
		if n := h.replicas[60+4]; n != 0 {
			t.Errorf("seed %d: %d replicas 5 s after the last request", seed, n)
		}
		if h.answered != h.arrived || h.slowest > 3000 {
			t.Errorf("seed %d: %d of %d requests were answered, and the slowest took %d ms", seed, h.answered, h.arrived, h.slowest)
		}
		if h.changes > 10 {
			t.Errorf("seed %d: the number changed %d times: %v", seed, h.changes, &h)
		}
	}
}

// TestReplicasStay sees how often replicas come and go under loads that change for long, and how long requests wait.
func TestReplicasStay(t *testing.T) {
	batches := fleet{cost: 20, atOnce: 16, start: 300}
	taking := fleet{cost: 20, atOnce: 2, turns: true, start: 300}
	slow := fleet{cost: 2000, atOnce: 1, start: 1000}
	for _, c := range []struct {
		name    string
		fleet   fleet
		bounds  Range
		load    []float64
		changes int // at most
		slowest int // ms
		mean    float64
	}{
		{"steady, between one and two replicas", twentyMS, Range{1, 8}, seconds(1200, 38), 8, 1500, 2},
		{"steady, between three and four", twentyMS, Range{1, 8}, seconds(1200, 110), 8, 1500, 5},
		{"waves of a minute", twentyMS, Range{0, 8}, wave(1200, 60, 0, 200), 50, 1500, 7},
		{"waves of ten minutes", twentyMS, Range{0, 8}, wave(2400, 600, 10, 200), 60, 1500, 5},
		{"a request now and then", twentyMS, Range{0, 8}, seconds(1800, 0.1), 20, 1500, 1},
		{"bursts each half minute", twentyMS, Range{0, 8}, repeat(40, seconds(25, 0, 5, 200)), 45, 3000, 8},
		{"long silence", twentyMS, Range{0, 8}, seconds(10, 20, 900, 0, 10, 20), 4, 1500, 0.2},
		{"a model that computes batches", batches, Range{1, 8}, seconds(300, 500), 2, 500, 2},
		{"programs that take turns", taking, Range{1, 12}, seconds(60, 30, 600, 240), 12, 3000, 10},
		{"a slow model", slow, Range{0, 16}, seconds(600, 2), 40, 15000, 9},
	} {
		t.Run(c.name, func(t *testing.T) {
			for seed := range uint64(tests(1, 20)) {
				h := follow(seed, c.fleet, c.bounds, c.load)
				sum := 0
				for _, n := range h.replicas {
					sum += n
				}
				mean := float64(sum) / float64(len(h.replicas))
				t.Logf("seed %d: %d changes, slowest %d ms, %.2g replicas in the mean", seed, h.changes, h.slowest, mean)
				if h.changes > c.changes || h.slowest > c.slowest || mean > c.mean {
					t.Errorf("seed %d: %v", seed, &h)
				}
			}
		})
	}
}

func repeat(n int, load []float64) (all []float64) {
	for range n {
		all = append(all, load...)
	}
	return all
}

// TestReplicasFollowARecording replays the file that WEIR_TRAFFIC names: a line has the requests of one second.
func TestReplicasFollowARecording(t *testing.T) {
	name := os.Getenv("WEIR_TRAFFIC")
	if name == "" {
		t.Skip("WEIR_TRAFFIC names no recording")
	}
	file, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	var load []float64
	for lines := bufio.NewScanner(file); lines.Scan(); {
		n, err := strconv.ParseFloat(lines.Text(), 64)
		if err != nil {
			t.Fatal(err)
		}
		load = append(load, n)
	}
	h := follow(1, twentyMS, Range{0, 16}, load)
	t.Logf("%d changes in %d s, %d requests answered, the slowest took %d ms:%v", h.changes, len(load), h.answered, h.slowest, &h)
}

// TestReplicasThatGoHelpNobodyToJudge lets the load grow in the second in which most replicas are told to go: what they still answer says
// nothing of the others.
func TestReplicasThatGoHelpNobodyToJudge(t *testing.T) {
	var s Scaler
	now, replicas := time.Unix(1000, 0), uint32(8)
	decide := func(rate uint64) {
		now = now.Add(time.Second)
		replicas, _ = s.Decide(Range{0, 8}, replicas, Demand{Period: time.Second, Arrived: rate, Answered: rate, Working: float64(rate) / 50, Busy: float64(rate) / 50}, now)
	}
	for second := 0; replicas == 8 && second < 60; second++ {
		decide(30)
	}
	if replicas > 2 {
		t.Fatalf("%d replicas for 30 requests a second, each of which takes 20 ms", replicas)
	}
	decide(240)
	decide(240)
	if replicas < 7 {
		t.Errorf("%d replicas for 240 requests a second, each of which takes 20 ms", replicas)
	}
}
