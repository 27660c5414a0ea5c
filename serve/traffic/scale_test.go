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

	"github.com/weir-ml/weir/internal/test/soak"
)

// fleet simulates a model's replicas in steps of one millisecond.
type fleet struct {
	cost        int  // service time in ms
	concurrency int  // concurrent requests per replica
	serial      bool // concurrent requests are actually serialized, so each appears to take longer
	start       int  // ms until a new replica is ready
	replicas    []*replica
	held        []int // arrival times of the requests that wait at the gateway

	arrived, completed, maxLatency int
}

type replica struct {
	ready  int
	work   []span
	queue  []int // arrival times
	stopAt int   // when it stops accepting requests; 0 for never
}

func (r *replica) accepts(now int) bool { return r.stopAt == 0 || now < r.stopAt }

// span is the start and end time of a request's computation.
type span struct{ start, end int }

func (f *fleet) scale(now, desired int) {
	n := 0
	for _, r := range f.replicas {
		if r.stopAt > 0 {
			continue
		}
		n++
		if n > desired {
			r.stopAt = now + f.start // Gateways learn of removals with the same delay as of additions.
		}
	}
	for ; n < desired; n++ {
		f.replicas = append(f.replicas, &replica{ready: now + f.start})
	}
}

// queueLimit is the number of requests per slot that a replica queues.
const queueLimit = 4

// dispatch sends a request to the least busy replica, and reports whether one accepted it.
func (f *fleet) dispatch(at, now int) bool {
	var best *replica
	for _, r := range f.replicas {
		if r.ready <= now && r.accepts(now) && (best == nil || len(r.work)+len(r.queue) < len(best.work)+len(best.queue)) {
			best = r
		}
	}
	if best == nil || len(best.queue) >= queueLimit*f.concurrency {
		return false
	}
	best.queue = append(best.queue, at)
	return true
}

// step simulates one millisecond, and adds the replicas' load to working and busy.
func (f *fleet) step(now int, working, busy *int) {
	for len(f.held) > 0 && f.dispatch(f.held[0], now) {
		f.held = f.held[1:]
	}
	kept := f.replicas[:0]
	for _, r := range f.replicas {
		running := r.work[:0]
		for _, w := range r.work {
			if w.end > now {
				running = append(running, w)
			} else {
				f.completed++
				*busy += w.end - w.start
			}
		}
		r.work = running
		for len(r.queue) > 0 && len(r.work) < f.concurrency {
			end := now + f.cost
			if f.serial && len(r.work) > 0 {
				end = r.work[len(r.work)-1].end + f.cost
			}
			f.maxLatency = max(f.maxLatency, end-r.queue[0])
			r.work, r.queue = append(r.work, span{now, end}), r.queue[1:]
		}
		*working += len(r.work) + len(r.queue)
		if r.accepts(now) || len(r.work)+len(r.queue) > 0 {
			kept = append(kept, r)
		}
	}
	f.replicas = kept
}

// String returns the replica counts with their durations.
func (h *history) String() (text string) {
	for i, n := 0, 0; i < len(h.replicas); i += n {
		for n = 0; i+n < len(h.replicas) && h.replicas[i+n] == h.replicas[i]; {
			n++
		}
		text += fmt.Sprintf(" %d×%ds", h.replicas[i], n)
	}
	return text
}

// history is the result of a simulation: the replica count in each second, and the number of changes.
type history struct {
	replicas []int
	changes  int
	fleet
}

// runScaler simulates a Scaler under a load, given as the request rate in each second.
func runScaler(seed uint64, f fleet, bounds Range, load []float64) history {
	r := rand.New(rand.NewPCG(seed, 4))
	h := history{fleet: f}
	var s Scaler
	now, replicas := 0, bounds.Min
	h.start, f.start = 0, h.start
	h.scale(0, int(replicas))
	h.start = f.start
	start := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, rate := range load {
		arrived, served, working, busy, pending := h.arrived, h.completed, 0, 0, 0
		for range 1000 {
			now++
			for range poisson(r, rate/1000) {
				h.arrived++
				h.held = append(h.held, now)
			}
			h.step(now, &working, &busy)
			pending += len(h.held)
		}
		desired, reason := s.Decide(bounds, replicas, Demand{
			Period: time.Second, Waiting: float64(pending) / 1000, Working: float64(working) / 1000, Busy: float64(busy) / 1000,
			Arrived: uint64(h.arrived - arrived), Answered: uint64(h.completed - served),
		}, start.Add(time.Duration(now)*time.Millisecond))
		if (desired != replicas) != (reason != "") || desired < bounds.Min || desired > bounds.Max {
			panic(fmt.Sprintf("from %d to %d: %q", replicas, desired, reason))
		}
		if desired != replicas {
			h.changes++
			replicas = desired
			h.scale(now, int(desired))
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

// seconds builds a load from pairs of a duration in seconds and a request rate.
func seconds(pairs ...float64) (load []float64) {
	for i := 0; i < len(pairs); i += 2 {
		for range int(pairs[i]) {
			load = append(load, pairs[i+1])
		}
	}
	return load
}

func loadWave(length, period int, low, high float64) (load []float64) {
	for i := range length {
		load = append(load, low+(high-low)*(1-math.Cos(2*math.Pi*float64(i)/float64(period)))/2)
	}
	return load
}

// twentyMS is a model that serves one request at a time in 20 ms.
var twentyMS = fleet{cost: 20, concurrency: 1, start: 300}

func TestReplicasFollowTheLoad(t *testing.T) {
	t.Parallel()
	for seed := range uint64(soak.Size(20, 250)) {
		// The load rises to eight times the target of one replica, and then drops to zero.
		h := runScaler(seed, twentyMS, Range{0, 12}, seconds(30, 30, 30, 240, 30, 0))
		if n := h.replicas[28]; n < 1 || n > 2 {
			t.Errorf("seed %d: %d replicas for 30 requests a second", seed, n)
		}
		if n := h.replicas[30+4]; n < 6 {
			t.Errorf("seed %d: %d replicas 5 s after the load has grown", seed, n)
		}
		if n := h.replicas[60+4]; n != 0 {
			t.Errorf("seed %d: %d replicas 5 s after the last request", seed, n)
		}
		if h.completed != h.arrived || h.maxLatency > 3000 {
			t.Errorf("seed %d: %d of %d requests completed, and the slowest took %d ms", seed, h.completed, h.arrived, h.maxLatency)
		}
		if h.changes > 10 {
			t.Errorf("seed %d: the number changed %d times: %v", seed, h.changes, &h)
		}
	}
}

// Under long-running loads, the number of scaling events, the worst latency and the mean replica count stay bounded.
func TestScalerDoesNotFlap(t *testing.T) {
	t.Parallel()
	batches := fleet{cost: 20, concurrency: 16, start: 300}
	serialized := fleet{cost: 20, concurrency: 2, serial: true, start: 300}
	slow := fleet{cost: 2000, concurrency: 1, start: 1000}
	for _, c := range []struct {
		name       string
		fleet      fleet
		bounds     Range
		load       []float64
		changes    int // at most
		maxLatency int // ms
		mean       float64
	}{
		{"steady, between one and two replicas", twentyMS, Range{1, 8}, seconds(1200, 38), 8, 1500, 2},
		{"steady, between three and four", twentyMS, Range{1, 8}, seconds(1200, 110), 8, 1500, 5},
		{"waves of a minute", twentyMS, Range{0, 8}, loadWave(1200, 60, 0, 200), 50, 1500, 7},
		{"waves of ten minutes", twentyMS, Range{0, 8}, loadWave(2400, 600, 10, 200), 60, 1500, 5},
		{"sporadic requests", twentyMS, Range{0, 8}, seconds(1800, 0.1), 20, 1500, 1},
		{"bursts each half minute", twentyMS, Range{0, 8}, repeat(40, seconds(25, 0, 5, 200)), 45, 3000, 8},
		{"long silence", twentyMS, Range{0, 8}, seconds(10, 20, 900, 0, 10, 20), 4, 1500, 0.2},
		{"a model that computes batches", batches, Range{1, 8}, seconds(300, 500), 2, 500, 2},
		{"a model that serializes requests", serialized, Range{1, 12}, seconds(60, 30, 600, 240), 12, 3000, 10},
		{"a slow model", slow, Range{0, 16}, seconds(600, 2), 40, 15000, 9},
	} {
		t.Run(c.name, func(t *testing.T) {
			for seed := range uint64(soak.Size(1, 5)) {
				h := runScaler(seed, c.fleet, c.bounds, c.load)
				sum := 0
				for _, n := range h.replicas {
					sum += n
				}
				mean := float64(sum) / float64(len(h.replicas))
				t.Logf("seed %d: %d changes, slowest %d ms, %.2g replicas on average", seed, h.changes, h.maxLatency, mean)
				if h.changes > c.changes || h.maxLatency > c.maxLatency || mean > c.mean {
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

// TestReplicasFollowARecording replays the file named by WEIR_TRAFFIC, which has one line per second with the number of
// requests.
func TestReplicasFollowARecording(t *testing.T) {
	name := os.Getenv("WEIR_TRAFFIC")
	if name == "" {
		t.Skip("WEIR_TRAFFIC is not set")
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
	h := runScaler(1, twentyMS, Range{0, 16}, load)
	t.Logf("%d changes in %d s, %d requests completed, the slowest took %d ms:%v", h.changes, len(load), h.completed, h.maxLatency, &h)
}

// The load rises just as most replicas are removed. The requests that these still complete must not inflate the
// estimated throughput of the rest.
func TestDrainingReplicasDoNotInflateThroughput(t *testing.T) {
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
