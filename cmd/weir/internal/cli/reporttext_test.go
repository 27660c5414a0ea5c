package cli_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/weir-ml/weir/cmd/weir/internal/cli/reporttext"
	"github.com/weir-ml/weir/model/evaluation"
)

// reportOf evaluates a classifier that predicts each of three records' classes with the same probability.
func reportOf(probability float64) *evaluation.Report {
	r := &evaluation.Records{Task: evaluation.Binary, Classes: []string{"no", "\x1b[2Jyes\n"}}
	r.Add(evaluation.Record{Weight: 1}, []float64{probability, 1 - probability})
	r.Add(evaluation.Record{Weight: 1, Label: 1, Class: 1}, []float64{1 - probability, probability})
	r.Add(evaluation.Record{Weight: 1, Label: 1}, []float64{probability, 1 - probability})
	return r.Report()
}

func TestClassNamesCannotControlTheTerminal(t *testing.T) {
	r := reportOf(0.7)
	for _, text := range []string{reporttext.Full("a", r), reporttext.SideBySide("a", "b", r, r)} {
		if strings.Contains(text, "\x1b") || !regexp.MustCompile(`\[2Jyes +1 +1\n`).MatchString(text) {
			t.Errorf("expected a row of the confusion matrix and no escape sequence, got\n%s", text)
		}
	}
}

func TestBetterModelIsNamedOnlyOnEqualRecords(t *testing.T) {
	a, b := reportOf(0.99), reportOf(0.7)
	verdict := regexp.MustCompile(`log_loss .* second\n`)
	if text := reporttext.SideBySide("first", "second", a, b); !verdict.MatchString(text) {
		t.Errorf("the lower loss is not named as better:\n%s", text)
	}
	b.Data.Digest = "other"
	if text := reporttext.SideBySide("first", "second", a, b); verdict.MatchString(text) {
		t.Errorf("a model is named as better on other records:\n%s", text)
	}
}

func TestPinballLossesAreComparedOnlyAtOneQuantile(t *testing.T) {
	report := func(quantile, loss float64) *evaluation.Report {
		return &evaluation.Report{Quantile: quantile, Metrics: map[string]float64{evaluation.PinballLoss: loss}}
	}
	for quantile, want := range map[float64]bool{0.9: true, 0.5: false} {
		text := reporttext.SideBySide("first", "second", report(0.9, 2), report(quantile, 1))
		if regexp.MustCompile(`pinball_loss .* second\n`).MatchString(text) != want {
			t.Errorf("quantile %v:\n%s", quantile, text)
		}
	}
}

func TestMetricsOfDifferentClassesAreNotCompared(t *testing.T) {
	a, b := reportOf(0.99), reportOf(0.7)
	b.Positive, b.Metrics["precision"] = "no", 0.5
	text := reporttext.SideBySide("first", "second", a, b)
	for _, want := range []string{`second: .*positive class no\n`, `\n  precision +1 +0.5 +- +-\n`, `log_loss .* second\n`} {
		if !regexp.MustCompile(want).MatchString(text) {
			t.Errorf("no match for %s in\n%s", want, text)
		}
	}
}

func TestMismatchSaysWhatDiffers(t *testing.T) {
	for want, change := range map[string]func(*evaluation.Report){
		`^$`:                         func(*evaluation.Report) {},
		`their records, .* --data$`:  func(r *evaluation.Report) { r.Data.Digest = "other" },
		`and b predicts z, so their`: func(r *evaluation.Report) { r.Data.Label = "z" },
		`and no\), so metrics such as precision .* --data, --positive$`: func(r *evaluation.Report) { r.Positive = "no" },
		`their weight \(none and w\), group \(none and g\), so their .* --data, --weight, --group$`: func(r *evaluation.Report) {
			r.Data.Digest, r.Data.Weight, r.Data.Group = "other", "w", "g"
		},
	} {
		b := reportOf(0.7)
		change(b)
		if got := reporttext.Mismatch("a", "b", reportOf(0.9), b); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("got %q, want a match for %s", got, want)
		}
	}
}

func TestRequestedMetricsAreShown(t *testing.T) {
	for _, name := range []string{"ndcg@5", "mrr", "normalized_entropy"} {
		r := reportOf(0.7)
		r.Metrics[name] = 0.125
		for _, text := range []string{reporttext.Full("a", r), reporttext.SideBySide("a", "b", reportOf(0.7), r)} {
			if !regexp.MustCompile(`\n  ` + name + ` .*0.125`).MatchString(text) {
				t.Errorf("no row for %s in\n%s", name, text)
			}
		}
	}
}

func TestTweedieDeviancesAreComparedOnlyAtOnePower(t *testing.T) {
	report := func(power, loss float64) *evaluation.Report {
		return &evaluation.Report{VariancePower: power, Metrics: map[string]float64{evaluation.TweedieDeviance: loss}}
	}
	for power, want := range map[float64]bool{1.5: true, 1.2: false} {
		text := reporttext.SideBySide("first", "second", report(1.5, 2), report(power, 1))
		if regexp.MustCompile(`tweedie_deviance .* second\n`).MatchString(text) != want {
			t.Errorf("power %v:\n%s", power, text)
		}
	}
}
