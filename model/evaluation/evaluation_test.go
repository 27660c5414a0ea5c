package evaluation

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-ml/weir/test/python"
)

// example holds random records in the form that testdata/reference.py reads.
type example struct {
	Name            string
	Labels, Weights []float64
	Groups          []uint64
	Predictions     [][]float64
	Report          *Report
	Thresholds      map[string]float64
	NDCG            map[int]float64 // by cutoff
	Loss            Loss
	records         *Records
}

// newExample returns the predictions of a fair model. With hasTies, they take few distinct values.
func newExample(task Task, classes int, isWeighted, hasTies bool) *example {
	random := rand.New(rand.NewPCG(1, uint64(classes)))
	e := &example{Name: fmt.Sprintf("%s, weighted %t, ties %t", task, isWeighted, hasTies), records: &Records{Task: task, HasGroups: true}}
	for class := range classes {
		e.records.Classes = append(e.records.Classes, strconv.Itoa(class))
	}
	draw := func() float64 {
		if hasTies {
			return float64(1+random.IntN(4)) / 4
		}
		return random.Float64()
	}
	for i := range 600 {
		record := Record{Index: i, Weight: 1, Group: random.Uint64N(12)}
		if isWeighted {
			record.Weight = 0.1 + 3*random.Float64()
		}
		var predictions []float64
		if task == Regression {
			record.Target = float64(random.IntN(5))
			predictions = []float64{record.Target + 3*draw() - 1}
		} else {
			record.Label = int32(random.IntN(classes))
			for range classes {
				predictions = append(predictions, draw())
			}
			predictions[record.Label] += 0.25
			sum := 0.0
			for _, p := range predictions {
				sum += p
			}
			for class := range predictions {
				predictions[class] /= sum
			}
			record.Class = int32(slices.Index(predictions, slices.Max(predictions)))
		}
		e.records.Add(record, predictions)
		e.Labels, e.Weights = append(e.Labels, record.Target+float64(record.Label)), append(e.Weights, record.Weight)
		e.Groups, e.Predictions = append(e.Groups, record.Group), append(e.Predictions, predictions)
	}
	e.Report = e.records.Report()
	return e
}

func TestPythonReportsEqualScikitLearn(t *testing.T) {
	interpreter := python.With(t, "sklearn")
	var examples []*example
	for task, classes := range map[Task]int{Binary: 2, Multiclass: 4, Ranking: 2, Regression: 0} {
		for variant := range 4 {
			examples = append(examples, newExample(task, classes, variant&1 > 0, variant&2 > 0))
		}
	}
	for _, loss := range []Loss{
		{Metric: PinballLoss, Quantile: 0.9}, {Metric: PinballLoss, Quantile: 0.25}, {Metric: PoissonDeviance}, {Metric: TweedieDeviance, VariancePower: 1.3},
	} {
		for variant := range 4 {
			e := newExample(Regression, 0, variant&1 > 0, variant&2 > 0)
			for i, p := range e.Predictions {
				p[0]++ // A deviance needs positive predictions.
				e.records.scores[i] = p[0]
			}
			e.Name, e.Loss, e.records.Loss = fmt.Sprint(e.Name, ", ", loss), loss, loss
			e.Report = e.records.Report()
			examples = append(examples, e)
		}
	}
	for _, e := range examples {
		e.NDCG = make(map[int]float64)
		for _, cutoff := range []int{1, 3, 25, 1000} { // Groups have about 50 records.
			if e.records.Task == Multiclass {
				break
			}
			score, err := e.records.Score(Metric{NDCG, cutoff})
			if err != nil {
				t.Fatal(err)
			}
			e.NDCG[cutoff] = score
		}
		if e.records.Task != Binary {
			continue
		}
		e.Thresholds = make(map[string]float64)
		for _, objective := range []Objective{{}, {MinPrecision: 0.7}, {MinRecall: 0.9}} {
			threshold, err := e.records.Choose(objective)
			if err != nil {
				t.Fatal(err)
			}
			e.Thresholds[objective.String()] = threshold
		}
	}
	content, err := json.Marshal(examples)
	if err != nil {
		t.Fatal(err)
	}
	command := exec.CommandContext(t.Context(), interpreter, "testdata/reference.py")
	command.Stdin = bytes.NewReader(content)
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// JSON has no NaN, so a single undefined number would fail the step.
func TestUndefinedMetricsAreOmitted(t *testing.T) {
	for _, task := range []Task{Binary, Multiclass, Ranking, Regression} {
		r, predictions := &Records{Task: task, Classes: []string{"a", "b"}, HasGroups: true}, []float64{0, 1}
		if task == Regression {
			r.Classes, predictions = nil, []float64{1}
		} else if task == Multiclass {
			r.Classes, predictions = []string{"a", "b", "c"}, []float64{0, 1, 0}
		}
		r.Add(Record{Weight: 1}, predictions)
		report := r.Report()
		if _, err := json.Marshal(report); err != nil {
			t.Errorf("%s: %v", task, err)
		}
		for _, name := range []string{"auc", "average_precision", "r2", "ndcg"} {
			if value, defined := report.Metrics[name]; defined {
				t.Errorf("%s of one record has the %s %v", task, name, value)
			}
		}
		if report.Baseline.Beaten {
			t.Errorf("%s: a wrong prediction beats the baseline", task)
		}
	}
}

func TestManyClassesShareTheLastRowOfTheMatrix(t *testing.T) {
	report := newExample(Multiclass, 80, false, false).Report
	total := 0.0
	for _, count := range slices.Concat(report.Confusion.Counts...) {
		total += count
	}
	if c := report.Confusion; !c.Other || len(c.Classes) != maxClasses || len(c.Counts) != maxClasses+1 || total != 600 || report.Curves != nil {
		t.Errorf("got %d classes, %d rows, %v records and %d curves", len(c.Classes), len(c.Counts), total, len(report.Curves))
	}
}

func TestUnreachablePrecisionIsRefused(t *testing.T) {
	r := &Records{Task: Binary, Classes: []string{"no", "yes"}}
	r.Add(Record{Label: 0, Weight: 1}, []float64{0.1, 0.9})
	r.Add(Record{Label: 1, Weight: 1}, []float64{0.8, 0.2})
	if _, err := r.Choose(Objective{MinPrecision: 0.6}); err == nil || !strings.Contains(err.Error(), "highest precision is 0.5") {
		t.Errorf("got %v", err)
	}
}

func TestSamplerTakesExactlyTheWantedNumber(t *testing.T) {
	sampler, halves := Sampler{Seed: 1, Wanted: 1000, Total: 10_000}, [2]int{}
	for i := range 10_000 {
		if sampler.Take() {
			halves[i/5000]++
		}
	}
	if halves[0]+halves[1] != 1000 || min(halves[0], halves[1]) < 450 {
		t.Errorf("took %v from the two halves", halves)
	}
}

// Shuffling the only column of a perfect model yields an RMSE of √2 standard deviations.
func TestImportanceOfUsedAndUnusedColumns(t *testing.T) {
	plan, fits := PlanPermutation(1, 1000, 2, 1<<20)
	importance, err := measure(plan, []string{"unused", "used"}, func(column int, order []int) (*Records, error) {
		r := &Records{Task: Regression}
		for i := range plan.Records {
			x := i
			if column == 1 {
				x = order[i]
			}
			r.Add(Record{Target: float64(i), Weight: 1}, []float64{float64(x)})
		}
		return r, nil
	})
	if err != nil || !fits {
		t.Fatal(fits, err)
	}
	used, unused := importance.Columns[0], importance.Columns[1]
	if want := 1000 / math.Sqrt(6); used.Column != "used" || math.Abs(used.Mean/want-1) > 0.03 || used.Deviation == 0 || unused.Mean != 0 {
		t.Errorf("got %v, expected %.0f and 0", importance.Columns, want)
	}
}

// The labels are x plus 0 to 99, so x + 89 is their exact 0.9 quantile, although its RMSE is worse than the mean's.
func TestQuantileModelIsJudgedByItsPinballLoss(t *testing.T) {
	plan := Permutation{Seed: 1, Records: 2000, Repeats: 3}
	predict := func(_ int, order []int) (*Records, error) {
		r := (&Records{Task: Regression, Loss: Loss{Metric: PinballLoss, Quantile: 0.9}}).Empty()
		if order == nil {
			order = sequence(plan.Records)
		}
		for i, from := range order {
			r.Add(Record{Target: float64(i/100 + i%100), Weight: 1}, []float64{float64(from/100 + 89)})
		}
		return r, nil
	}
	r, _ := predict(-1, nil)
	report := r.Report()
	if b := report.Baseline; !b.Beaten || b.Metric != PinballLoss || b.Prediction != "99" || report.Quantile != 0.9 || report.Metrics["r2"] >= 0 {
		t.Errorf("got metrics %v and baseline %+v", report.Metrics, b)
	}
	importance, err := measure(plan, []string{"x"}, predict)
	if err != nil || importance.Metric != PinballLoss || importance.Columns[0].Mean <= 0 {
		t.Errorf("got importance %+v, %v", importance, err)
	}
}

func TestUndefinedPoissonDevianceIsOmitted(t *testing.T) {
	for _, c := range []struct{ label, prediction float64 }{{-1, 1}, {1, 0}, {0, -1}} {
		r := &Records{Task: Regression, Loss: Loss{Metric: PoissonDeviance}}
		r.Add(Record{Target: 5, Weight: 1}, []float64{5})
		r.Add(Record{Target: c.label, Weight: 1}, []float64{c.prediction})
		report := r.Report()
		if _, defined := report.Metrics[PoissonDeviance]; defined || report.Baseline.Beaten {
			t.Errorf("%+v: got metrics %v and baseline %+v", c, report.Metrics, report.Baseline)
		}
	}
}

// measure returns the importance of columns, given a function that predicts a Shuffle.
func measure(plan Permutation, columns []string, predict func(column int, order []int) (*Records, error)) (*Importance, error) {
	var losses Losses
	for _, s := range plan.Shuffles(len(columns)) {
		records, err := predict(s.Column, s.Order)
		if err == nil {
			err = losses.Add(records)
		}
		if err != nil {
			return nil, err
		}
	}
	return plan.Importance(columns, losses), nil
}
