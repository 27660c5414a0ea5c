package registry

import (
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/internal/test/edit"
)

var chosenLoss = regexp.MustCompile(`(?m)^  \w+ +(\S+) .*\(chosen\)$`)

func TestInitOnDependentRecords(t *testing.T) {
	budget.FullOnly(t)
	// level returns a fixed random number for each key.
	level := func(key int) float64 { return rand.New(rand.NewPCG(uint64(key), 7)).NormFloat64() }
	for name, c := range map[string]struct {
		header    string
		row       func(int, *rand.Rand) string
		model     string
		low, high float64 // of the chosen model's loss
		want      []string
	}{
		"a coin toss per patient": {"patient_id,age,height,relapse", func(i int, _ *rand.Rand) string {
			p := i / 8
			return fmt.Sprintf("P%04d,%.0f,%.0f,%t", p, 50+15*level(p), 170+10*level(p+1000), level(p+2000) > 0)
		}, "trees", 0.65, 0.8, []string{"group: patient_id", "folds by patient_id", "no model was clearly better"}},
		"groups whose errors differ": {"subject,x,y", func(i int, r *rand.Rand) string {
			return fmt.Sprintf("%d,%.3f,%.3f", i/30, r.Float64(), 5*level(i/30)+r.NormFloat64())
		}, "linear", 3, 8, []string{"group: subject", "only a rough estimate"}},
		"useless text": {"x,note,fee", func(i int, r *rand.Rand) string {
			return edit.First(staircase(i, r), ",", fmt.Sprintf(",please ring w%d at w%d twice,", r.IntN(50), r.IntN(50)))
		}, "", 0, 0.6, []string{"without words(note) (chosen)", "- note # Trees cannot", "trees: {"}},
		"rising prices": {"date,city,price", func(i int, r *rand.Rand) string {
			month, city := i/5, i%5
			price := float64(100+20*city)*math.Pow(1.06, float64(month)/12) + 5*r.NormFloat64()
			return fmt.Sprintf("%d-%02d-01,c%d,%.1f", 2010+month/12, 1+month%12, city, price)
		}, "", 0, 16, []string{"- elapsed(date)", "of later times", "holdout_rows: last", "on every record including the latest"}},
		"a trend of less than two years": {"date,sales", func(i int, r *rand.Rand) string {
			return fmt.Sprintf("%s,%.2f", time.Date(2024, 1, 1+i*2/3, 0, 0, 0, 0, time.UTC).Format(time.DateOnly), 100+0.6*float64(i)+3*r.NormFloat64())
		}, "", 0, 4, []string{"without month(date) (chosen)", "- elapsed(date)"}},
		"one series after another": {"city,year,y", func(i int, r *rand.Rand) string {
			return fmt.Sprintf("c%d,%d,%.2f", i/100, 1900+i%100, float64(i%100)+r.NormFloat64())
		}, "trees", 5, 15, []string{"of later times", "column year: the model comparison forecasts later times"}},
		"Unix times": {"tick,load", func(_ int, r *rand.Rand) string {
			second := r.IntN(200)
			return fmt.Sprintf("%d,%.2f", 1_700_000_000+second, 5*math.Sin(float64(second)/10)+r.NormFloat64())
		}, "trees", 0, 1.3, []string{"- elapsed(tick)"}},
		"dates as integers": {"key,sales", func(_ int, r *rand.Rand) string {
			day := 20240101 + 100*r.IntN(2) + r.IntN(20)
			return fmt.Sprintf("%d,%.2f", day, 3*level(day)+r.NormFloat64())
		}, "trees", 0, 1.2, []string{"- elapsed(key)"}},
		"a time without a trend": {"at,x,y", func(i int, r *rand.Rand) string {
			return fmt.Sprintf("%d,%s", 1_700_000_000+r.IntN(600), staircase(i, r))
		}, "trees", 0, 0.6, []string{"without elapsed(at) (chosen)", "- weekday(at)\n      missing"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			printed, text := initWorkflow(t, writeTable(t, c.header, 600, c.row), "--model="+c.model)
			loss := math.NaN()
			if match := chosenLoss.FindStringSubmatch(printed); match != nil {
				loss, _ = strconv.ParseFloat(match[1], 64)
			}
			if !(loss >= c.low && loss <= c.high) {
				t.Errorf("want a loss between %v and %v in\n%s", c.low, c.high, printed)
			}
			for _, want := range c.want {
				if !strings.Contains(text, want) {
					t.Errorf("want %q in\n%s", want, text)
				}
			}
		})
	}
}
