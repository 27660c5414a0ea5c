package looppages_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/looppages"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/loops"
	"google.golang.org/protobuf/proto"
)

const (
	running   = weirv1.RunState_RUN_STATE_RUNNING
	succeeded = weirv1.RunState_RUN_STATE_SUCCEEDED
	failed    = weirv1.RunState_RUN_STATE_FAILED
)

var now = time.Unix(1, 0)

// simulation drives the first step of a run, a large loop, as the state machine and the leader do. Child runs are only
// rows, which finish in a random order.
type simulation struct {
	t     *testing.T
	spec  string
	run   *weirv1.Run
	blobs blob.Store
	rng   *rand.Rand
	// starts counts the runs of each item, and maxRows is the largest window so far.
	starts  map[int]int
	maxRows int
}

func simulate(t *testing.T, seed uint64, steps string) *simulation {
	blobs, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { blobs.Close() })
	s := &simulation{
		t: t, spec: "{apiVersion: weir/v1, kind: Workflow, name: w, steps: {" + steps + "}}", blobs: blobs,
		run: &weirv1.Run{Id: "A", State: weirv1.RunState_RUN_STATE_PENDING, LogFormat: state.Format, Packs: true, LogicalTime: new(weirv1.LogicalTime)},
		rng: rand.New(rand.NewPCG(seed, 0)), starts: make(map[int]int),
	}
	s.compile().Fill(s.run)
	workflow.Proceed(s.run, now)
	return s
}

func (s *simulation) compile() *workflow.Workflow {
	w, err := workflow.Compile("w.yaml", s.spec, workflow.Options{})
	s.must(err)
	return w
}

func (s *simulation) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *simulation) waiting() stateview.WaitingLoop {
	run := proto.CloneOf(s.run)
	step := run.Steps[0]
	return stateview.WaitingLoop{Run: run, Step: step, Evictable: loops.Evictable(step.Children, workflow.BestChild(step.Children))}
}

// drive runs the loop until it ends, or for the given number of rounds. Item 0 is a straggler that finishes last.
func (s *simulation) drive(rounds int, fails func(index int) bool) {
	step := s.run.Steps[0]
	for ; rounds != 0 && !workflow.StepEnded(step.State); rounds-- {
		var change *weirv1.LoopChange
		if loops.NeedsChange(step.Children) {
			var err error
			change, err = looppages.New(s.blobs).Next(s.t.Context(), s.waiting())
			s.must(err)
		}
		for _, index := range loops.Open(step.Children) {
			row := loops.Row(step.Children, index)
			s.starts[index]++
			row.State, row.RunId = running, fmt.Sprint(index, "-", s.starts[index])
		}
		isLast := loops.Count(step.Children).Running == 1
		for _, row := range step.Children.List {
			switch {
			case row.State != running || s.rng.IntN(2) == 0 || (row.Index == 0 && !isLast):
			case fails(int(row.Index)):
				row.State, row.Reason = failed, "bad "+row.Each
			default:
				row.State, row.Outputs = succeeded, map[string]string{"n": row.Each, "parity": fmt.Sprint(row.Index % 2)}
			}
		}
		if change != nil && s.rng.IntN(4) > 0 { // Otherwise the leader was deposed.
			s.must(workflow.ChangeLoop(s.run, step, change, now))
		}
		s.maxRows = max(s.maxRows, len(step.Children.List))
		workflow.Proceed(s.run, now)
	}
}

func (s *simulation) retry() {
	s.must(workflow.Retry(s.run, s.compile().Steps()))
	workflow.Proceed(s.run, now)
}

// result returns the settings of the second step, which reads the loop.
func (s *simulation) result() []string {
	config, err := cas.New(s.blobs).Resolve(s.t.Context(), s.run.Steps[1].Config)
	s.must(err)
	var settings struct{ Command []json.RawMessage }
	s.must(json.Unmarshal([]byte(config), &settings))
	var words []string
	for _, word := range settings.Command[1:] {
		text, err := strconv.Unquote(string(word))
		if err != nil {
			text = string(word)
		}
		words = append(words, strings.TrimSpace(text))
	}
	return words
}

func steps(loop string, references ...string) string {
	return fmt.Sprintf(`work: {%s, operator: command, with: {command: [x]}}, join: {operator: command, with: {command: [x, "${steps.work.%s}"]}}`,
		loop, strings.Join(references, `}", "${steps.work.`))
}

func listOf(count int, element func(int) string) string {
	var elements []string
	for i := range count {
		if e := element(i); e != "" {
			elements = append(elements, e)
		}
	}
	return "[" + strings.Join(elements, ",") + "]"
}

func never(int) bool { return false }

func TestEveryItemSucceedsOnceAcrossFailuresAndCancellations(t *testing.T) {
	const total = 3000
	for seed := range uint64(2) {
		s := simulate(t, seed, steps("each: 0..2999, best: highest parity", "n", "best.each"))
		s.run.Steps[0].Children.MaxFailures = new(weirv1.FailureLimit)
		done := make(map[int]int) // the number of starts of an item when it was first seen to have succeeded
		for attempt := range 6 {
			s.drive(5+s.rng.IntN(15), func(index int) bool { return attempt == 0 && index%7 == 3 })
			if s.run.Steps[0].State == weirv1.StepState_STEP_STATE_SUCCEEDED {
				break
			}
			if !workflow.RunEnded(s.run.State) {
				s.must(workflow.Cancel(s.run, now))
			}
			s.must(looppages.New(s.blobs).Rows(t.Context(), s.run.Steps[0].Children, 0, false, func(row *weirv1.Child) bool {
				if index := int(row.Index); row.State == succeeded && done[index] == 0 {
					done[index] = s.starts[index]
				}
				return true
			}))
			s.retry()
		}
		s.drive(-1, never)
		for index, starts := range done {
			if s.starts[index] != starts {
				t.Fatalf("seed %d: item %d ran again after it had succeeded", seed, index)
			}
		}
		counts := loops.Count(s.run.Steps[0].Children)
		if got := s.result(); !slices.Equal(got, []string{listOf(total, strconv.Itoa), "1"}) || counts != (loops.Counts{Total: total, Succeeded: total}) || len(done) == 0 {
			t.Errorf("seed %d: got %q, %+v, with %d items kept", seed, got, counts, len(done))
		}
		if s.maxRows > 1000 {
			t.Errorf("seed %d: the window had %d rows", seed, s.maxRows)
		}
	}
}

func TestToleratedFailuresAreReportedAndRetried(t *testing.T) {
	s := simulate(t, 1, steps("each: 1..2500, max_failures: 1%", "n", "failures.count", "failures.indexes", "failures.each", "failures.reasons"))
	fails := func(index int) bool { return index%100 == 99 }
	perFailure := func(format string, offset int) string {
		return listOf(25, func(i int) string { return fmt.Sprintf(format, 100*i+99+offset) })
	}
	s.drive(-1, fails)
	want := []string{listOf(2500, func(i int) string {
		if fails(i) {
			return "null"
		}
		return strconv.Itoa(i + 1)
	}), "25", perFailure("%d", 0), perFailure("%d", 1), perFailure(`"bad %d"`, 1)}
	if got := s.result(); !slices.Equal(got, want) {
		t.Fatalf("got %.80q, want %.80q", got, want)
	}

	s.must(workflow.SucceedStep(s.run, "join", nil, now))
	workflow.Proceed(s.run, now)
	s.retry()
	s.drive(-1, never)
	for index, starts := range s.starts {
		if (starts == 2) != fails(index) || starts > 2 {
			t.Errorf("item %d ran %d times", index, starts)
		}
	}
	if got := s.result(); strings.Contains(got[0], "null") || !slices.Equal(got[1:], []string{"0", "[]", "[]", "[]"}) {
		t.Errorf("after the retry: %.80q", got)
	}
}

func TestFailuresEndALoop(t *testing.T) {
	for _, c := range []struct {
		loop, want string
		runsAll    bool
	}{
		{"each: 1..2000", "1000 of 2000 runs did not succeed, the first: a run failed: bad 2", true},
		{"each: 1..2000, max_failures: 20", "of 2000 runs did not succeed (max_failures allows 20), the first: a run failed: bad", false},
		{"each: 1..2000, best: lowest n, max_failures: 49.99%", "(max_failures allows 999)", true},
	} {
		s := simulate(t, 1, steps(c.loop, "n"))
		s.drive(-1, func(index int) bool { return index%2 == 1 })
		if s.run.State != failed || !strings.Contains(s.run.Failure.Message, c.want) || (len(s.starts) == 2000) != c.runsAll {
			t.Errorf("%s: %v after %d runs", c.loop, s.run.Failure, len(s.starts))
		}
	}
}

func TestStoredLists(t *testing.T) {
	for list, want := range map[string]string{
		`[` + strings.Repeat(`"item", `, 700) + `{"b": 1, "a": 2}]`: `{"a":2,"b":1}]`,
		`["` + strings.Repeat("x", loops.MaxValueBytes) + `"]`:      "item 0 has 16386 bytes",
		`"` + strings.Repeat("x", cas.InlineBytes) + `"`:            "expected a list",
	} {
		s := simulate(t, 1, steps("each: 1..2000", "n"))
		reference, err := cas.New(s.blobs).Pack(t.Context(), list)
		s.must(err)
		s.run.Steps[0].Config = `{"each":` + reference + `}`
		s.drive(-1, never)
		got := s.run.Failure.GetMessage()
		if got == "" {
			got = s.result()[0]
		}
		if !strings.Contains(got, want) {
			t.Errorf("got %.200s, want %s", got, want)
		}
	}
}

// failingStore fails every read.
type failingStore struct {
	blob.Store
	err error
}

func (s failingStore) Get(context.Context, string, int64) ([]byte, error) { return nil, s.err }

func TestOnlyLostPagesFailTheStep(t *testing.T) {
	s := simulate(t, 1, steps("each: 1..2000", "n"))
	for !loops.IsStored(s.run.Steps[0].Children) {
		s.drive(1, never)
	}
	if change, err := looppages.New(failingStore{s.blobs, errors.New("timeout")}).Next(t.Context(), s.waiting()); err == nil {
		t.Errorf("during an outage: %v", change)
	}
	if change, err := looppages.New(failingStore{s.blobs, blob.ErrNotFound}).Next(t.Context(), s.waiting()); err != nil || change.Problem == "" {
		t.Errorf("with a lost page: %v, %v", change, err)
	}
}

// Logs of format 6 from before large loops hold such runs, and must replay to the same state.
func TestRunWithoutALogicalTimeKeepsTheEarlierLimit(t *testing.T) {
	s := simulate(t, 0, steps("each: 0..1000", "n"))
	s.run = &weirv1.Run{State: weirv1.RunState_RUN_STATE_PENDING, LogFormat: state.Format, Packs: true}
	s.compile().Fill(s.run)
	workflow.Proceed(s.run, now)
	if s.run.State != failed {
		t.Errorf("the run is %v", s.run.State)
	}
}
