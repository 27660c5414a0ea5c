package workflow

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
)

// halvingSweep is a loop whose runs have fixed scores in each round. A score of NaN makes the run fail.
type halvingSweep struct {
	scores [][len(rounds)]string
	best   string
}

// run completes the child runs in random order. It returns the step, and the number of rounds that each run took part
// in.
func (s halvingSweep) run(t *testing.T, order *rand.Rand) (step *weirv1.Step, trained []int) {
	t.Helper()
	step = &weirv1.Step{
		Name: "trial", Operator: OperatorWorkflow, State: weirv1.StepState_STEP_STATE_WAITING, MaxAttempts: 1, Config: fmt.Sprintf(`{"each": "1..%d"}`, len(s.scores)),
		Children: &weirv1.Children{Loop: true, Halving: true, Best: s.best, Score: "score", Wanted: []string{"score"}},
	}
	run := &weirv1.Run{Id: "r", State: weirv1.RunState_RUN_STATE_PENDING, Steps: []*weirv1.Step{step}}
	trained = make([]int, len(s.scores))
	for Proceed(run, epoch); !RunEnded(run.State); Proceed(run, epoch) {
		var open []int
		for i, row := range step.Children.List {
			if row.State == weirv1.RunState_RUN_STATE_PENDING {
				open = append(open, i)
			}
		}
		if len(open) == 0 {
			t.Fatalf("the run is stuck: %v", step)
		}
		i := open[order.IntN(len(open))]
		row := step.Children.List[i]
		child := &weirv1.Run{State: weirv1.RunState_RUN_STATE_SUCCEEDED, Outputs: map[string]string{"score": s.scores[i][row.Round]}}
		if child.Outputs["score"] == "NaN" {
			child = &weirv1.Run{State: weirv1.RunState_RUN_STATE_FAILED, Failure: &weirv1.Failure{Message: "it is lost"}}
		}
		Report(step, row, child)
		trained[i]++
	}
	return step, trained
}

func TestHalvingPromotesBestThird(t *testing.T) {
	r := halvingSweep{best: bestHighest}
	for i := range 20 {
		first := fmt.Sprint(i / 2) // Scores are tied in pairs.
		r.scores = append(r.scores, [...]string{first, fmt.Sprint(-i), fmt.Sprint(i % 15)})
	}
	step, trained := r.run(t, rand.New(rand.NewPCG(1, 1)))
	// Seven of 20 continue: 14 to 19, and 12, which is tied with 13 but comes first. Of these, 12, 14 and 15 continue
	// again.
	if want := []int{1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 3, 1, 3, 3, 2, 2, 2, 2}; !slices.Equal(trained, want) {
		t.Errorf("rounds of each run:\n%v, want\n%v", trained, want)
	}
	if best := BestChild(step.Children); best != 14 {
		t.Errorf("run %d is the best one, want 14", best)
	}
	for i, want := range map[int]string{13: "ended after a ninth: rank 8 of 20", 19: "ended after a third: rank 7 of 7", 12: ""} {
		if got := step.Children.List[i].Reason; got != want {
			t.Errorf("run %d has the reason %q, want %q", i, got, want)
		}
	}
}

// Random loops with many ties and failures must have the same outcome in any completion order, and it must match a
// naive implementation of the rule.
func TestHalvingDependsOnlyOnScores(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		r := halvingSweep{best: []string{bestHighest, bestLowest}[random.IntN(2)], scores: make([][len(rounds)]string, 1+random.IntN(40))}
		failureRate := random.Float64() * random.Float64()
		for i := range r.scores {
			for round := range rounds {
				r.scores[i][round] = fmt.Sprint(random.IntN(6))
				if random.Float64() < failureRate {
					r.scores[i][round] = "NaN"
				}
			}
		}
		trained, best := r.referenceResult()
		for order := range uint64(3) {
			step, got := r.run(t, rand.New(rand.NewPCG(seed, order)))
			if !slices.Equal(got, trained) || BestChild(step.Children) != best {
				t.Fatalf("seed %d, %s of %v: rounds %v and run %d, want %v and %d", seed, r.best, r.scores, got, BestChild(step.Children), trained, best)
			}
			if succeeded := step.State == weirv1.StepState_STEP_STATE_SUCCEEDED; succeeded != (best >= 0) {
				t.Fatalf("seed %d: the step is %v, but the best run is %d", seed, step.State, best)
			}
		}
	}
}

// referenceResult is the naive implementation: instead of sorting, it counts for each run how many others are better.
func (s halvingSweep) referenceResult() (trained []int, best int) {
	trained = make([]int, len(s.scores))
	var in []int
	for i := range s.scores {
		in = append(in, i)
	}
	for round := 0; ; {
		var next []int
		for _, i := range in {
			trained[i]++
			numBetter := 0
			for _, j := range in {
				a, b := s.scores[i][round], s.scores[j][round]
				if s.best == bestLowest {
					a, b = b, a
				}
				if s.scores[j][round] != "NaN" && (b > a || (b == a && j < i)) {
					numBetter++
				}
			}
			maxPromoted := (len(in) + 2) / 3
			if round == len(rounds)-1 {
				maxPromoted = 1
			}
			if s.scores[i][round] != "NaN" && numBetter < maxPromoted {
				next = append(next, i)
			}
		}
		switch {
		case len(next) == 0:
			return trained, -1
		case round == len(rounds)-1:
			return trained, next[0]
		case len(next) == 1:
			round = len(rounds) - 1
		default:
			round++
		}
		in = next
	}
}

// Retrying a loop that failed in a later round must not revive the runs that were eliminated earlier.
func TestRetryResumesInSameRound(t *testing.T) {
	r := halvingSweep{best: bestHighest, scores: make([][len(rounds)]string, 9)}
	for i := range r.scores {
		r.scores[i] = [...]string{fmt.Sprint(i), "1", "NaN"}
	}
	r.scores[0][0] = "NaN"
	step, _ := r.run(t, rand.New(rand.NewPCG(1, 1)))
	if step.State != weirv1.StepState_STEP_STATE_FAILED {
		t.Fatalf("the step is %v after all runs have failed", step.State)
	}
	list, err := childSlots(new(weirv1.Run), step, step.Config)
	if err != nil {
		t.Fatal(err)
	}
	var retried []string
	for i, row := range list {
		if row.State == weirv1.RunState_RUN_STATE_PENDING {
			retried = append(retried, fmt.Sprint(i, " in round ", row.Round))
		}
	}
	if got := strings.Join(retried, ", "); got != "6 in round 2" {
		t.Errorf("got the retried runs %s", got)
	}
}

func TestHalvingAppliesToOneTrainingJob(t *testing.T) {
	const (
		script = "script: {operator: replicate, cache: true, with: {command: [python3, loop.py]}}"
		train  = `train: {operator: train, with: {data: "${steps.split.train}", optimizer: {name: sgd, rate: 1}}}`
	)
	for _, test := range []struct{ steps, halved, problem string }{
		{script, "script", ""},
		{script + ", " + train, "train", ""},
		{script + ", " + edit.First(script, "script", "other"), "", "or else one replicate step, got 2"},
	} {
		origin := &weirv1.Run{Spec: `apiVersion: weir/v1
kind: Workflow
name: x
inputs: {data: {type: file, default: a.csv}}
steps:
  split: {operator: split, with: {data: "${inputs.data}", label: y}}
  trial: {each: [1, 2], best: lowest script.loss, search: {halving: true}, steps: {` + test.steps + "}}"}
		_, err := Compile("spec.yaml", origin.Spec, Options{})
		if test.problem != "" || err != nil {
			if err == nil || test.problem == "" || !strings.Contains(err.Error(), test.problem) {
				t.Errorf("%s: got %v, want %q", test.steps, err, test.problem)
			}
			continue
		}
		pausesScript := test.halved == "script"
		child := &weirv1.Run{Parent: "r/trial/0", Body: "#trial", Fraction: 9, OwnFolders: true}
		child.Around = map[string]string{"steps.split.train": `{"records":1}`}
		w, err := CompileRun(child, origin, nil)
		if err != nil {
			t.Fatal(err)
		}
		w.Fill(child)
		if got := TrainingOf(child.Steps); got != test.halved {
			t.Errorf("%s: step %q is halved, want %q", test.steps, got, test.halved)
		}
		fraction, key := FractionOfStep(child, child.Steps[0]), ResultKey(child, child.Steps[0])
		if (fraction == 9) != pausesScript || (key == "") != pausesScript {
			t.Errorf("%s: the script has fraction %d and cache key %q", test.steps, fraction, key)
		}
	}
}
