package search

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// grid encodes variables, given as alternating names and values, as a loop's settings.
func grid(variables ...any) json.RawMessage {
	var names []any
	for pair := range slices.Chunk(variables, 2) {
		names = append(names, map[string]any{"name": pair[0], "values": pair[1]})
	}
	encoded, _ := json.Marshal(map[string]any{"names": names})
	return encoded
}

// newStudy returns a TPE search that minimizes, with the default pruning.
func newStudy(each json.RawMessage, seed uint64, numTrials, parallel int) Study {
	loop := &weirv1.Children{Loop: true, Best: "lowest", Score: "loss", AtMost: uint32(parallel), Search: &weirv1.Search{
		Sampler: TPE, Pruning: &weirv1.Pruning{Step: "fit", Metric: "loss", Best: "lowest", MinSteps: 1, ReductionFactor: 4},
	}}
	for range numTrials {
		loop.List = append(loop.List, &weirv1.Child{State: weirv1.RunState_RUN_STATE_PENDING})
	}
	return Study{Loop: loop, Each: each, Seed: seed, Step: "trial"}
}

// objective returns the loss of a trial after a number of steps, or false if the trial fails.
type objective func(each string, step uint64) (float64, bool)

// simulate runs a search to its end, and returns what the trials logged. They log at the given steps, and order seeds
// the choice of the one that logs next.
func simulate(t testing.TB, s Study, f objective, steps []uint64, order uint64) map[int]Curve {
	t.Helper()
	curves, rng := make(map[int]Curve), rand.New(rand.NewPCG(order, 0))
	for {
		events, err := s.Next(curves)
		if err != nil {
			t.Fatal(err)
		}
		for _, event := range events {
			if err := Apply(s.Loop, event); err != nil {
				t.Fatal(err)
			}
		}
		var active []int
		for i, trial := range s.Loop.List {
			if trial.Each != "" && !hasEnded(trial) {
				active = append(active, i)
			}
		}
		if len(active) > int(s.Loop.AtMost) {
			t.Fatalf("%d trials are active, but at most %d may be", len(active), s.Loop.AtMost)
		} else if len(active) == 0 {
			return curves
		}
		i := active[rng.IntN(len(active))]
		trial, curve := s.Loop.List[i], curves[i]
		step := steps[len(curve.Steps)]
		value, ok := f(trial.Each, step)
		if !ok {
			trial.State = weirv1.RunState_RUN_STATE_FAILED
			continue
		}
		curves[i] = Curve{Steps: append(curve.Steps, step), Values: append(curve.Values, value)}
		if step == steps[len(steps)-1] {
			trial.State = weirv1.RunState_RUN_STATE_SUCCEEDED
			trial.Outputs = map[string]string{"loss": strconv.FormatFloat(value, 'g', -1, 64)}
		}
	}
}

// bestLoss returns the lowest score of those among the first numTrials that finished.
func bestLoss(s Study, numTrials int) float64 {
	best := math.Inf(1)
	for _, event := range s.Loop.Search.History {
		if event.Kind == finished && event.Value != nil && int(event.Trial) < numTrials {
			best = min(best, *event.Value)
		}
	}
	return best
}

var (
	mixedSpace = grid("rate", "log(0.00001..1.0)", "depth", "1..12", "width", "log(8..4096)", "kind", []string{"a", "b", "c", "broken"})
	fewSteps   = []uint64{1, 4, 8}
)

// mixedLoss is 0 at rate 0.001, depth 7, width 256 and kind b. High rates diverge, and one kind fails.
func mixedLoss(each string, step uint64) (float64, bool) {
	var v struct {
		Rate         float64
		Depth, Width int
		Kind         string
	}
	if err := json.Unmarshal([]byte(each), &v); err != nil || v.Rate < 1e-5 || v.Rate > 1 || v.Depth < 1 || v.Depth > 12 || v.Width < 8 || v.Width > 4096 {
		panic("values outside the space: " + each)
	}
	if v.Rate > 0.3 {
		return math.NaN(), true
	}
	distance := math.Abs(math.Log10(v.Rate)+3) + math.Abs(float64(v.Depth-7))/3 + math.Abs(math.Log2(float64(v.Width))-8)/3
	if v.Kind != "b" {
		distance++
	}
	return distance * 8 / float64(step), v.Kind != "broken"
}

func TestSamplerLearnsFromResults(t *testing.T) {
	const numSeeds, numTrials = 5, 80
	var losses, failures [2]float64 // with TPE, and with random search
	for seed := range uint64(numSeeds) {
		studies := [2]Study{newStudy(mixedSpace, seed, numTrials, 4), newStudy(mixedSpace, seed, numTrials, numTrials)}
		for i, s := range studies { // The second starts all trials before it has any result.
			simulate(t, s, mixedLoss, fewSteps, seed)
			losses[i] += bestLoss(s, numTrials)
			for _, trial := range s.Loop.List[numTrials/2:] {
				if trial.State == weirv1.RunState_RUN_STATE_FAILED {
					failures[i]++
				}
			}
		}
	}
	if losses[0] > losses[1]/2 || failures[0] > failures[1]*3/4 {
		t.Errorf("with TPE and at random, the best losses sum to %.3f, and %v late trials failed", losses, failures)
	}
}

func TestSamplerLearnsFromFailures(t *testing.T) {
	const numSeeds, numTrials = 6, 60
	for name, values := range map[string]any{"choices": []int{1, 2, 7}, "intervals": "1..9"} {
		space := grid("a", values, "b", values, "c", values, "d", values, "e", values)
		loss := func(each string, _ uint64) (float64, bool) { // 87% of the space fails.
			return float64(strings.Count(each, "2")), !strings.ContainsAny(each, "789")
		}
		var successes [2]int // with TPE, and with random search
		for seed := range uint64(numSeeds) {
			for i, parallel := range []int{1, numTrials} {
				s := newStudy(space, seed, numTrials, parallel)
				successes[i] += len(simulate(t, s, loss, []uint64{1}, seed))
			}
		}
		t.Logf("%s: with TPE and at random, %v trials have a score", name, successes)
		if successes[0] < successes[1]*3/2 {
			t.Errorf("%s: the sampler does not avoid the values that fail", name)
		}
	}
}

func TestDirectionOnlyChangesTheSign(t *testing.T) {
	low, high := newStudy(mixedSpace, 1, 30, 3), newStudy(mixedSpace, 1, 30, 3)
	high.Loop.Best, high.Loop.Search.Pruning.Best = "highest", "highest"
	simulate(t, low, mixedLoss, fewSteps, 1)
	simulate(t, high, func(each string, step uint64) (float64, bool) {
		value, ok := mixedLoss(each, step)
		return -value, ok
	}, fewSteps, 1)
	if got, want := describe(high), describe(low); got != want {
		t.Errorf("maximizing:\n%s\nminimizing:\n%s", got, want)
	}
}

func describe(s Study) string {
	var text strings.Builder
	for _, trial := range s.Loop.List {
		fmt.Fprintln(&text, trial.Each, trial.State, trial.Pruned)
	}
	return text.String()
}

// A new leader has only the history, so every suggestion must follow from the events before it.
func TestSuggestionsFollowFromHistory(t *testing.T) {
	done := newStudy(mixedSpace, 7, 30, 4)
	simulate(t, done, mixedLoss, fewSteps, 7)
	s := newStudy(mixedSpace, 7, 30, 4)
	for _, event := range done.Loop.Search.History {
		event = proto.CloneOf(event)
		want := done.Loop.List[event.Trial]
		switch event.Kind {
		case suggested:
			if event.Each, _ = s.suggest(int(event.Trial)); event.Each != want.Each {
				t.Fatalf("trial %d has %s, but the history yields %s", event.Trial, want.Each, event.Each)
			}
		case finished:
			s.Loop.List[event.Trial].State = want.State
		}
		if err := Apply(s.Loop, event); err != nil {
			t.Fatal(err)
		}
	}
}

func TestReplayIgnoresTheOrderOfResults(t *testing.T) {
	original, other, replay := newStudy(mixedSpace, 3, 30, 4), newStudy(mixedSpace, 3, 30, 4), newStudy(mixedSpace, 3, 30, 4)
	simulate(t, original, mixedLoss, fewSteps, 1)
	simulate(t, other, mixedLoss, fewSteps, 2)
	replay.Original = original.Loop
	simulate(t, replay, mixedLoss, fewSteps, 2)
	if describe(other) == describe(original) {
		t.Error("the order of results has no effect, so the test shows nothing")
	}
	if got, want := describe(replay), describe(original); got != want {
		t.Errorf("replay:\n%s\noriginal:\n%s", got, want)
	}
}

func TestFiniteGridHasNoDuplicates(t *testing.T) {
	s := newStudy(grid("a", "1..6", "b", []any{true, "x", 1.5, map[string]any{"k": []int{1}}}), 1, 24, 2)
	simulate(t, s, func(each string, _ uint64) (float64, bool) { return float64(len(each)), true }, fewSteps, 1)
	seen := make(map[string]bool)
	for _, trial := range s.Loop.List {
		seen[trial.Each] = true
	}
	if len(seen) != 24 {
		t.Errorf("%d distinct trials:\n%s", len(seen), describe(s))
	}
}

func TestPruning(t *testing.T) {
	flat := func(value float64, steps ...uint64) Curve {
		return Curve{Steps: steps, Values: slices.Repeat([]float64{value}, len(steps))}
	}
	for _, c := range []struct {
		name     string
		minSteps uint64
		curves   []Curve
		want     string // trial@step of each rung, with "x" if pruned
		reason   string // of the last trial
	}{
		{"the best half passes", 1, []Curve{flat(1, 1), flat(3, 1), flat(4, 1), flat(2, 1), flat(2.5, 1)}, "0@1 1@1x 2@1x 3@1 4@1x", "at step 1, loss 2.5 ranks 3 of 5"},
		{"ties pass", 1, []Curve{flat(1, 1), flat(1, 1)}, "0@1 1@1", ""},
		{"NaN is pruned and does not compete", 1, []Curve{flat(math.NaN(), 1, 2), flat(9, 1), flat(math.Inf(-1), 1)}, "0@1x 1@1 2@1x", "at step 1, loss is not finite"},
		{"a rung takes the next logged value", 3, []Curve{flat(1, 2, 4, 5, 7, 11, 12)}, "0@4 0@7 0@12", ""},
		{"a value counts for one rung", 1, []Curve{flat(1, 100, 200)}, "0@100 0@200", ""},
		{"rungs start at the first value after step 0", 0, []Curve{flat(1, 0, 10, 15, 20, 30, 40)}, "0@10 0@20 0@40", ""},
		{"the last rung does not overflow", 1 << 63, []Curve{flat(1, 1<<63, 1<<63+1)}, "0@9223372036854775808", ""},
		{"too few steps", 50, []Curve{flat(1, 10)}, "", "cannot prune: loss ends at step 10, before the first rung; lower min_steps"},
		{"misspelled metric", 1, []Curve{{Logged: []string{"los"}}}, "", "cannot prune: step fit logged no loss; its metrics include los"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, curves := newStudy(nil, 0, len(c.curves), 0), make(map[int]Curve)
			s.Loop.Search.Pruning.MinSteps, s.Loop.Search.Pruning.ReductionFactor = c.minSteps, 2
			for i, trial := range s.Loop.List {
				trial.Each, trial.State, curves[i] = strconv.Itoa(i), weirv1.RunState_RUN_STATE_SUCCEEDED, c.curves[i]
			}
			events, err := s.Next(curves)
			var got []string
			for _, e := range events {
				if mark, ok := map[weirv1.SearchEventKind]string{promoted: "", pruned: "x"}[e.Kind]; ok {
					got = append(got, fmt.Sprintf("%d@%d%s", e.Trial, e.Step, mark))
				}
			}
			if reason := events[len(events)-1].Reason; err != nil || strings.Join(got, " ") != c.want || reason != c.reason {
				t.Errorf("got %v, %q, %v; want %s, %q", got, reason, err, c.want, c.reason)
			}
		})
	}
}

func TestApplyRejectsEventsThatDoNotFit(t *testing.T) {
	s := newStudy(mixedSpace, 0, 2, 1)
	s.Loop.List[0].Each = "1"
	before := proto.CloneOf(s.Loop)
	for _, event := range []*weirv1.SearchEvent{
		nil, {Kind: suggested, Trial: 2, Each: "1"}, {Kind: suggested, Each: "2"}, {Kind: finished}, {Kind: pruned, Trial: 1},
	} {
		if err := Apply(s.Loop, event); err == nil || !proto.Equal(s.Loop, before) {
			t.Errorf("%v was applied", event)
		}
	}
}

func BenchmarkSuggest(b *testing.B) {
	s := newStudy(mixedSpace, 1, 1000, 4)
	simulate(b, s, mixedLoss, fewSteps, 1)
	for b.Loop() {
		if _, err := s.suggest(999); err != nil {
			b.Fatal(err)
		}
	}
}
