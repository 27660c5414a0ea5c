package summary

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

func TestDirectionOfCommonNames(t *testing.T) {
	for want, names := range map[Direction]string{
		Highest: `val/auc eval_accuracy evaluate.group_auc val_acc_top5 Accuracy/test f1_macro training_f1_score metrics/mAP50-95(B)
			ndcg@10 precision_at_0.5 eval_rouge1 eval_rougeL val_BinaryAUROC validation_0-aucpr test_neg_log_loss r2_score valAcc
			model_auc best_val_acc mean_average_precision roc_auc_score MulticlassF1Score top_5_accuracy test_neg_mean_squared_error`,
		Lowest: `eval_loss train/loss Loss/train train_loss_epoch val.loss valid_0-binary_logloss brier_score word_error_rate
			training_root_mean_squared_error davies_bouldin_score mse_loss validation_1-error top1_err evaluate.calibration_error`,
		Unknown: `lr learning_rate loss_scale auc_std grad_norm epoch best_auc_epoch eval_runtime sharpness val 5 /
			time_to_accuracy epochs_to_90_acc one_minus_auc 1-auc val_1-auc 1/loss -loss Δauc mean_signed_error mean_error neg_loss
			baseline_auc accuracy_drop accuracy_loss score anomaly_score loss/scale inverse_perplexity`,
	} {
		for name := range strings.FieldsSeq(names) {
			if got := DirectionOf(nil, name); got != want {
				t.Errorf("%s: got %q, want %q", name, got, want)
			}
		}
	}
	if got := DirectionOf(&weirv1.Run{Steps: []*weirv1.Step{{Name: "score"}}}, "score.total"); got != Unknown {
		t.Errorf("the name of a step implies the direction %q", got)
	}
}

func loggedRun(number uint64, metrics map[string]float64) *weirv1.Run {
	run := &weirv1.Run{Number: number, Logged: &weirv1.Logged{Alone: true, Metrics: make(map[string]*weirv1.LoggedMetric)}}
	for name, value := range metrics {
		run.Logged.Metrics[name] = &weirv1.LoggedMetric{Value: value}
	}
	return run
}

func TestMainMetricOfLoggedRuns(t *testing.T) {
	for names, want := range map[string]string{
		"lr train/loss val/auc":                         "val/auc",
		"accuracy loss val_accuracy val_loss":           "val_accuracy",
		"epoch eval_loss grad_norm learning_rate loss":  "eval_loss",
		"train/accuracy val/loss":                       "val/loss",
		"loss ndcg@10":                                  "ndcg@10",
		"train_loss_epoch lr":                           "train_loss_epoch",
		"lr lr-Adam system/cpu_utilization_percentage ": "",
	} {
		metrics := make(map[string]float64)
		for name := range strings.FieldsSeq(names) {
			metrics[name] = 1
		}
		if got := Of(loggedRun(1, metrics)).MainMetric; got != want {
			t.Errorf("of %s: got %q, want %q", names, got, want)
		}
	}
}

func TestChoiceAmongSeveralMetrics(t *testing.T) {
	type metrics = map[string]float64
	for _, c := range []struct {
		first, second metrics
		want          string
	}{
		{metrics{"baseline_auc": 0.7, "model_auc": 0.9}, metrics{"baseline_auc": 0.71, "model_auc": 0.6}, "Run 1 is better: model_auc 0.9"},
		{metrics{"baseline/auc": 0.7, "model/auc": 0.9}, metrics{"baseline/auc": 0.71, "model/auc": 0.6}, "Run 1 is better: model/auc 0.9"},
		{metrics{"a/auc": 0.7, "my_net/auc": 0.9}, metrics{"a/auc": 0.7, "my_net/auc": 0.6}, "The runs are not ranked, because a/auc and my_net/auc"},
		{metrics{"precision": 0.7, "recall": 0.9}, metrics{"precision": 0.8, "recall": 0.6}, "The runs are not ranked, because precision and recall"},
		{metrics{"x.auc": 0.8, "y.auc": 0.9}, metrics{"x.auc": 0.7, "y.auc": 0.6}, "Run 1 is better: x.auc 0.8"},
		{metrics{"precision_at_0.5": 0.8}, metrics{"precision_at_0.5": 0.7}, "Run 1 is better: precision_at_0.5 0.8"},
		{metrics{"val_loss": 0.2, "train_loss": 0.3}, metrics{"train_loss": 0.01}, "1 run has no val_loss."},
	} {
		runs := []*weirv1.Run{loggedRun(1, c.first), loggedRun(2, c.second)}
		got := compare(t, runs...)
		if !strings.HasPrefix(got.Sentence, c.want) || strings.Contains(c.want, "not ranked") != (len(got.Ranking) == 0) {
			t.Errorf("got %q with the ranking %v, want %q", got.Sentence, got.Ranking, c.want)
		}
		for name := range c.first {
			if got, err := Compare(runs, Options{Metric: name, Best: Highest}); err != nil || len(got.Ranking) == 0 {
				t.Errorf("by %s: got %q, %v", name, got.GetSentence(), err)
			}
		}
	}
}

func TestDivergedRunNeverWins(t *testing.T) {
	for _, diverged := range []float64{math.NaN(), math.Inf(1), math.Inf(-1)} {
		c := compare(t,
			loggedRun(1, map[string]float64{"lr": 3, "train/loss": diverged, "val/auc": diverged}),
			loggedRun(2, map[string]float64{"lr": 0.01, "train/loss": 0.5, "val/auc": 0.8}),
			loggedRun(3, map[string]float64{"lr": 0.1, "train/loss": 0.3, "val/auc": 0.88}))
		const want = "Run 3 is the best of 3: val/auc 0.88. The val/auc of 1 run is NaN or infinite."
		if !strings.HasPrefix(c.Sentence, want) || !slices.Equal(c.Ranking, []uint32{2, 1}) {
			t.Errorf("with %v: %s, ranking %v", diverged, c.Sentence, c.Ranking)
		}
		for _, m := range c.Metrics {
			if slices.Contains(m.Best, 0) {
				t.Errorf("%v is marked as the best %s", m.Values[0], m.Name)
			}
		}
	}
}

func TestUnknownDirectionIsNotRanked(t *testing.T) {
	runs := []*weirv1.Run{loggedRun(1, map[string]float64{"sharpness": 2}), loggedRun(2, map[string]float64{"sharpness": 5})}
	c := compare(t, runs...)
	if len(c.Ranking)+len(c.Metrics[0].Best) > 0 || !strings.HasPrefix(c.Sentence, "The runs are not ranked") || !c.Runs[0].MainMetricDirectionUnknown {
		t.Errorf("got %v", c)
	}
	for best, want := range map[Direction]string{Highest: "Run 2 is better", Lowest: "Run 1 is better"} {
		if c, err := Compare(runs, Options{Best: best}); err != nil || !strings.HasPrefix(c.Sentence, want) {
			t.Errorf("%s: got %q, %v", best, c.GetSentence(), err)
		}
	}
	if _, err := Compare(runs, Options{Best: "up"}); err == nil {
		t.Error("an invalid direction was accepted")
	}
}

// For any scores, rounds and failures, the comparison ranks first the run that the sweep chose.
func TestComparisonAgreesWithTheSweep(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		sweep := &weirv1.Children{
			Loop: true, Best: []string{"highest", "lowest"}[r.IntN(2)],
			Score: []string{"evaluate.accuracy", "accuracy", "evaluate.size", "output_of_a_file"}[r.IntN(4)],
		}
		var runs []*weirv1.Run
		for i := range 2 + r.IntN(8) {
			score := fmt.Sprint(r.IntN(5))
			outputs := map[string]string{"auc": fmt.Sprint(r.Float64())}
			if sweep.Score != "output_of_a_file" {
				outputs[lastPart(sweep.Score)] = score
			}
			run := &weirv1.Run{Id: fmt.Sprint("run", i), Steps: []*weirv1.Step{{Name: "evaluate", Outputs: outputs}}}
			child := &weirv1.Child{RunId: run.Id, State: weirv1.RunState_RUN_STATE_SUCCEEDED, Outputs: map[string]string{sweep.Score: score}}
			sweep.Halving = seed%2 == 0
			if sweep.Halving {
				child.Round = uint32(r.IntN(2))
			}
			if r.IntN(5) == 0 {
				child.State = weirv1.RunState_RUN_STATE_FAILED
			}
			runs, sweep.List = append(runs, run), append(sweep.List, child)
		}
		chosen := workflow.BestChild(sweep)
		if chosen < 0 {
			continue
		}
		parent := &weirv1.Run{Steps: []*weirv1.Step{{Name: "trial", Children: sweep}}}
		c, err := Compare(runs, Options{Parents: []*weirv1.Run{parent}})
		if err != nil || len(c.Ranking) != len(runs) || int(c.Ranking[0]) != chosen {
			t.Fatalf("seed %d: the sweep chose %d, the ranking by %s is %v (%v)", seed, chosen, c.GetMetric(), c.GetRanking(), err)
		}
		if s := Of(parent); s.MainMetric != "trial."+sweep.Score || s.MainMetricLower != (sweep.Best == "lowest") || s.MainMetricDirectionUnknown {
			t.Fatalf("seed %d: %s %s is summarized as %v", seed, sweep.Best, sweep.Score, s)
		}
	}
}
