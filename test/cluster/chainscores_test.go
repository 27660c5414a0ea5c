package cluster_test

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/test/edit"
	"github.com/weir-ml/weir/state/runview"
)

// learnAndCompare runs the workflow with a hold-out and a comparison, and returns the outputs of that.
func (a *adsTeam) learnAndCompare(data logs) map[string]string {
	a.t.Helper()
	spec := edit.First(a.manualSpec(), "holdout: 0", "holdout: 0.2") + `  compare:
    operator: compare
    with: {data: "${steps.split.test}", model: "${steps.train.model}", against: clicks@champion or none, calibration: 0.9}`
	return runview.Step(a.succeed(orFatal(a.submitSpec(spec, "logs="+data.dir))(a.t)), "compare").Outputs
}

// The champion has learned the late clicks as records without a click, so they must not count as new ones.
func TestLateLabelsDoNotSkewAComparison(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		const records = 3000
		for day := 1; day <= 3; day++ {
			early := clickLog(uint64(day), records)
			for i := 0; i < records; i += 2 {
				early[i] = early[i][:len(early[i])-1] + "0"
			}
			data.write(day, early, 1)
		}
		a.learnAndCompare(data)
		for day := 1; day <= 4; day++ {
			data.write(day, clickLog(uint64(day), records), 1)
		}
		if got := a.learnAndCompare(data); math.Abs(decode[float64](t, got["calibration"])-1) > 0.15 || got["better"] != "true" {
			t.Errorf("the calibration is %s, and better is %s", got["calibration"], got["better"])
		}
	})
}

func TestDroppedDayIsNotScored(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		a.learnAndCompare(data.deliver(1))
		a.learnAndCompare(data.deliver(2))
		a.rollBack(weirv1.DataChoice_DATA_CHOICE_DROP)
		for day := 3; day <= 4; day++ {
			scored := decode[int](t, a.learnAndCompare(data.deliver(day))["records"])
			if want := (day - 1) * recordsPerDay / 5; scored > want+recordsPerDay/10 {
				t.Errorf("day %d: %d records are scored, want about %d", day, scored, want)
			}
			data.write(2, withLateClicks(clickLog(1002, recordsPerDay), 1), 1)
		}
	})
}

func TestReplayIgnoresAColumnThatItsFilesHaveGained(t *testing.T) {
	withAdsTeam(t, func(t *testing.T, a *adsTeam, data logs) {
		lessons := a.lessonsOf([]int{1})
		a.learn(data.deliver(1).dir)
		lessons[0].days[1] = withLateClicks(lessons[0].days[1], 1)
		data.remove(1)
		orFatal(0, os.Mkdir(data.partition(1), 0o755))(t)
		text := "item,price,views,click,device,width\n" + strings.Join(lessons[0].days[1], ",phone,3\n") + ",phone,4\n"
		orFatal(0, os.WriteFile(filepath.Join(data.partition(1), "wider.csv"), []byte(text), 0o644))(t)
		a.split = "ignore: [device, width],"
		a.learn(data.dir)
		a.wantChain(lessons)
	})
}
