package queue_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/weir-ml/weir/serve/internal/queue"
)

type item = queue.Item[string, int]

func takeOne(*item, int) int { return 1 }

// simulate keeps all flows backlogged for some rounds, and returns the time that each received.
func simulate(q *queue.Queue[string, int], costs map[string]time.Duration, rounds int) map[string]time.Duration {
	got := map[string]time.Duration{}
	for range rounds {
		for key := range costs {
			for q.LenOf(key) < 2 {
				q.Add(&item{Flow: key, Cost: time.Millisecond})
			}
		}
		batch := q.Next(nil, takeOne)
		key := batch[0].Flow
		q.Done(key, batch[0].Cost, costs[key])
		got[key] += costs[key]
	}
	return got
}

// The estimates are far too low, but the corrections give expensive flows fewer turns.
func TestBackloggedFlowsGetEqualTime(t *testing.T) {
	q := queue.New[string, int](queue.Limits{Time: time.Second, Bytes: 1 << 20})
	got := simulate(q, map[string]time.Duration{"short": time.Millisecond, "long": 50 * time.Millisecond, "longer": 100 * time.Millisecond}, 10000)
	for key, time := range got {
		if 10*time < 9*got["longer"] || 9*time > 10*got["longer"] {
			t.Errorf("%s got %v, longer %v", key, time, got["longer"])
		}
	}
}

// A flow with one request at a time alternates with a flood, and earns no credit for having been idle.
func TestLightFlowAlternatesWithFlood(t *testing.T) {
	q := queue.New[string, int](queue.Limits{Time: time.Hour, Bytes: 1 << 20})
	flood := func() {
		for q.LenOf("flood") < 100 {
			q.Add(&item{Flow: "flood", Cost: time.Millisecond})
		}
	}
	for range 1000 {
		flood()
		q.Next(nil, takeOne)
		q.Done("flood", time.Millisecond, time.Millisecond)
	}
	turns := map[string]int{}
	for range 1000 {
		flood()
		if q.LenOf("single") == 0 {
			q.Add(&item{Flow: "single", Cost: time.Millisecond})
		}
		batch := q.Next(nil, takeOne)
		turns[batch[0].Flow]++
		q.Done(batch[0].Flow, time.Millisecond, time.Millisecond)
	}
	if turns["single"] < 490 || turns["single"] > 510 {
		t.Errorf("turns: %v", turns)
	}
}

func TestFullQueueShedsHeaviestFlow(t *testing.T) {
	q := queue.New[string, int](queue.Limits{Time: 10 * time.Millisecond, Bytes: 1 << 20})
	for i := range 12 {
		_, ok := q.Add(&item{Flow: "flood", Value: i, Cost: time.Millisecond})
		if ok != (i < 10) {
			t.Errorf("item %d: %v", i, ok)
		}
	}
	removed, ok := q.Add(&item{Flow: "other", Cost: 2 * time.Millisecond})
	if !ok || len(removed) != 2 || removed[0].Value != 9 || removed[1].Value != 8 {
		t.Errorf("%v %v", removed, ok)
	}
	if q.Time() != 10*time.Millisecond || q.Len() != 9 {
		t.Errorf("%d items of %v wait", q.Len(), q.Time())
	}
	if _, ok := q.Add(&item{Flow: "huge", Cost: time.Second}); ok {
		t.Error("an item larger than all queued work was accepted")
	}
}

func TestMinimumItemsIgnoreTimeLimit(t *testing.T) {
	q := queue.New[string, int](queue.Limits{Time: time.Millisecond, Bytes: 10, Items: 2})
	for i := range 3 {
		if _, ok := q.Add(&item{Flow: "a", Cost: time.Hour}); ok != (i < 2) {
			t.Errorf("item %d: %v", i, ok)
		}
	}
	q = queue.New[string, int](queue.Limits{})
	if _, ok := q.Add(&item{Flow: "a", Cost: time.Hour, Bytes: 100}); !ok {
		t.Error("an empty queue rejected an item")
	}
}

func TestNextSkipsIneligibleFlows(t *testing.T) {
	q := queue.New[string, int](queue.Limits{Time: time.Second, Bytes: 1 << 20})
	q.Add(&item{Flow: "large", Cost: 1})
	q.Add(&item{Flow: "small", Value: 1, Cost: 1})
	q.Add(&item{Flow: "small", Value: 2, Cost: 1})
	batch := q.Next(nil, func(first *item, waiting int) int {
		if first.Flow == "large" {
			return 0
		}
		return waiting + 1
	})
	if len(batch) != 2 || batch[0].Value != 1 || batch[1].Value != 2 {
		t.Errorf("%v", batch)
	}
	if q.Next(nil, func(*item, int) int { return 0 }) != nil {
		t.Error("Next returned items of an ineligible flow")
	}
}

// Under random operations, the totals match the queued items and each flow stays in FIFO order.
func TestInvariantsUnderRandomOperations(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	type entry = queue.Item[int, int]
	q := queue.New[int, int](queue.Limits{Time: 20, Bytes: 100})
	waiting := map[*entry]bool{}
	var running [][]*entry
	last := map[int]int{}
	for i := range 100000 {
		switch random.IntN(4) {
		case 0, 1:
			item := &entry{Flow: random.IntN(1000), Value: i, Cost: time.Duration(random.IntN(8)), Bytes: random.Int64N(30)}
			rejects := q.Rejects(item)
			removed, ok := q.Add(item)
			if rejects && ok {
				t.Fatal("Add accepted an item that Rejects turned down")
			}
			if !ok && len(removed) > 0 {
				t.Fatal("Add removed items although it rejected the new one")
			}
			for _, r := range removed {
				if !waiting[r] {
					t.Fatal("Add removed an item that was not queued")
				}
				delete(waiting, r)
			}
			if ok {
				waiting[item] = true
			}
		case 2:
			for item := range waiting {
				if !q.Remove(item) || q.Remove(item) {
					t.Fatal("Remove did not succeed exactly once")
				}
				delete(waiting, item)
				break
			}
		case 3:
			if batch := q.Next(nil, func(_ *entry, n int) int { return 1 + random.IntN(n) }); batch != nil {
				for _, item := range batch {
					if !waiting[item] || item.Flow != batch[0].Flow || item.Value < last[item.Flow] {
						t.Fatalf("item %v of %v comes after %d", item, batch[0], last[item.Flow])
					}
					delete(waiting, item)
					last[item.Flow] = item.Value
				}
				running = append(running, batch)
			}
			for len(running) > random.IntN(4) {
				q.Done(running[0][0].Flow, 0, time.Duration(random.IntN(8)))
				running = running[1:]
			}
		}
		var time time.Duration
		var bytes int64
		for item := range waiting {
			time += item.Cost
			bytes += item.Bytes
		}
		if q.Len() != len(waiting) || q.Time() != time || (len(waiting) > 1 && (time > 20 || bytes > 100)) {
			t.Fatalf("want %d items costing %v, got %d costing %v; %d bytes", len(waiting), time, q.Len(), q.Time(), bytes)
		}
	}
}
