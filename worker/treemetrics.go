package worker

import (
	"context"
	"math"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/paramserver"
)

// The metric series of trees are indexed by round. The records hold the losses of all rounds, so a new lead worker can
// fill any gap (T1).

func (j *treeJob) openMetrics(ctx context.Context, _ uint64) (*series.Series, error) {
	stored, err := j.series.open(ctx, j.assignment, uint64(max(j.ranges[0].scoredRounds(), 0)), nil)
	if err == nil {
		j.reported = int(stored.Last())
	}
	return stored, err
}

// collectLosses queues the losses of the rounds that the series lacks.
func (t *treeTrainer) collectLosses() {
	for history := t.ranges[0].History(); t.reported+1 < len(history); {
		t.reported++
		losses := history[t.reported]
		values := map[string]float64{"loss": shortestFloat(float32(losses.Training))}
		if name, score := t.scoreOf(losses); name != "" {
			values[scorePrefix+name] = shortestFloat(float32(score))
		}
		t.series.add(uint64(t.reported), values)
	}
}

// scoreOf returns the validation loss. If the "evaluate" operator has a matching metric, the loss is named and scaled
// like that metric. The name is empty without validation rows.
func (t *treeTrainer) scoreOf(losses boost.Losses) (name string, score float64) {
	switch loss := t.data.problem.Config().Loss; {
	case math.IsNaN(losses.Validation):
		return "", 0
	case loss == boost.CrossEntropy:
		return model.LogLoss, losses.Validation
	case loss == boost.MSE:
		return model.RMSE, math.Sqrt(losses.Validation)
	}
	return "loss", losses.Validation
}

// reportProgress records a new version, whose step has finished the given number of rounds.
func (t *treeTrainer) reportProgress(client *paramserver.Client, version uint64, finished int, isLast bool) error {
	p, r := t.progress, t.ranges[0]
	p.goodput.recordVersion(version, time.Now())
	p.records += max(finished, 0) * t.data.training.Records()
	rounds := r.scoredRounds()
	if rounds < 0 || !p.isDue(isLast) {
		return nil
	}
	history := r.History()
	p.loss = history[rounds].Training
	p.metric, p.score = t.scoreOf(history[rounds])
	_, p.best = t.scoreOf(history[r.Best()])
	total := version
	if !isLast { // Assume that the remaining rounds take as many steps as those so far.
		total = max(version*uint64(t.lastRound)/uint64(max(rounds, 1)), version+1)
	}
	return p.send(client, &weirv1.Progress{Version: version, TotalVersions: total, Round: uint32(rounds), TotalRounds: uint32(t.lastRound)})
}
