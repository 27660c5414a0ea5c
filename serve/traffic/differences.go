package traffic

import (
	"fmt"
	"math"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/humanize"
)

// Differences summarizes how two versions' responses to the same requests differ.
type Differences struct {
	Sums *weirv1.AnswersCompared `json:"sums"`
	Text string                  `json:"text"`
}

// AddCompared adds other to sums.
func AddCompared(sums, other *weirv1.AnswersCompared) {
	sums.Requests += other.GetRequests()
	sums.Records += other.GetRecords()
	sums.Failed += other.GetFailed()
	sums.Classes += other.GetClasses()
	sums.Same += other.GetSame()
	sums.Scores += other.GetScores()
	sums.Distance += other.GetDistance()
	sums.Shift += other.GetShift()
	sums.Largest = max(sums.Largest, other.GetLargest())
	sums.Passed += other.GetPassed()
	sums.ControlTimes = addTimes(sums.ControlTimes, other.GetControlTimes())
	sums.TreatmentTimes = addTimes(sums.TreatmentTimes, other.GetTreatmentTimes())
}

func addTimes(a, b []uint64) []uint64 {
	for len(a) < len(b) {
		a = append(a, 0)
	}
	for i, n := range b {
		a[i] += n
	}
	return a
}

func requests(n uint64) string {
	if n == 1 {
		return "1 request"
	}
	return humanize.Count(n) + " requests"
}

// Describe returns the sums with a human-readable summary.
func Describe(sums *weirv1.AnswersCompared) Differences {
	d := Differences{Sums: sums}
	if sums.GetRequests() == 0 {
		d.Text = "No predictions have been compared yet."
		return d
	}
	d.Text = fmt.Sprintf("Both versions served %s.", requests(sums.Requests))
	if sums.Classes > 0 {
		d.Text += fmt.Sprintf(" The predicted class matches for %s of records.", formatPercent(rate(sums.Same, sums.Classes)))
	}
	if sums.Scores > 0 {
		n := float64(sums.Scores)
		d.Text += fmt.Sprintf(" Numeric outputs differ by %.3g on average and by %.3g at most", sums.Distance/n, sums.Largest)
		if shift := math.Abs(sums.Shift) / n; shift > sums.Distance/n/100 {
			d.Text += fmt.Sprintf("; the candidate's are %.3g %s on average", shift, direction(sums.Shift))
		}
		d.Text += "."
	}
	if sums.Failed > 0 {
		d.Text += fmt.Sprintf(" The candidate failed on %s that the current version served.", requests(sums.Failed))
	}
	var old, candidate Times
	old.Add(sums.ControlTimes)
	candidate.Add(sums.TreatmentTimes)
	if old.Count() > 0 && candidate.Count() > 0 {
		d.Text += fmt.Sprintf(" The p99 latency is %s for the candidate and %s for the current version.",
			roundLatency(candidate.Quantile(0.99)), roundLatency(old.Quantile(0.99)))
	}
	return d
}

func direction(shift float64) string {
	if shift < 0 {
		return "lower"
	}
	return "higher"
}

func roundLatency(d time.Duration) time.Duration {
	if d > time.Second {
		return d.Round(10 * time.Millisecond)
	}
	return d.Round(10 * time.Microsecond)
}
