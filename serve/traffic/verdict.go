package traffic

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/humanize"
)

// Outcome is the result of an A/B test.
type Outcome string

// The outcomes.
const (
	NotYet     Outcome = "not yet"
	Better     Outcome = "better"      // The candidate is better than the current version.
	Worse      Outcome = "worse"       // The candidate is worse.
	Equal      Outcome = "equal"       // The versions differ by less than the margin.
	WrongSplit Outcome = "wrong split" // A sample ratio mismatch invalidates the test.
)

// Side holds the statistics of one arm. Each key is one observation.
type Side struct {
	// Seen is the number of keys that the arm has served. Keys is the number that are counted, because their window has
	// closed.
	Seen uint64 `json:"seen"`
	Keys uint64 `json:"keys"`
	// Replied is the number of counted keys that had feedback.
	Replied uint64 `json:"replied"`
	// The mean, sum of squared deviations, minimum and maximum of the counted keys' values.
	Mean     float64 `json:"mean"`
	Spread   float64 `json:"spread"`
	Least    float64 `json:"least"`
	Greatest float64 `json:"greatest"`
	// Histogram has the values of the counted keys, except for keys counted by an earlier release that kept no
	// histograms.
	Histogram Histogram `json:"-"`
}

// add adds an observation, using Welford's algorithm.
func (s *Side) add(x float64) {
	s.Keys++
	if s.Keys == 1 {
		s.Least, s.Greatest = x, x
	}
	s.Least, s.Greatest = min(s.Least, x), max(s.Greatest, x)
	delta := x - s.Mean
	s.Mean += delta / float64(s.Keys)
	s.Spread += delta * (x - s.Mean)
	s.Histogram.add(constantMoments(x, 1))
}

func (s *Side) moments() Moments { return Moments{s.Keys, s.Mean, s.Spread, s.Least, s.Greatest} }

// Sums holds the aggregates on which a verdict is based.
type Sums struct {
	Control   Side `json:"control"`
	Treatment Side `json:"treatment"`
	// Random is the number of seen keys that represent a single request without a routing key.
	Random uint64 `json:"random,omitempty"`
	// Late counts the feedback that arrived after its key was counted.
	Late uint64 `json:"late,omitempty"`
	// Damaged is the number of unreadable segments. Each covers a few seconds of one gateway.
	Damaged uint64 `json:"damaged,omitempty"`
	// Silent lists the nodes whose latest events may be missing.
	Silent []string `json:"silent,omitempty"`
	// Misnamed lists the names seen in feedback, if the test's metric was not among them.
	Misnamed []string `json:"misnamed,omitempty"`
	// Next is when the next key will be counted, or zero if none is pending.
	Next time.Time `json:"next,omitzero"`
}

// Verdict is the current result of an A/B test.
type Verdict struct {
	Outcome Outcome `json:"outcome"`
	// Difference is the candidate's mean minus the current version's. Low and High are its anytime-valid confidence
	// interval. Interval is false while there is too little data for one.
	Difference float64 `json:"difference"`
	Interval   bool    `json:"interval"`
	Low        float64 `json:"low"`
	High       float64 `json:"high"`
	Sums       Sums    `json:"sums"`
	// Winsorized is set if extreme values were capped. The outcome, the difference and the interval then refer to the
	// capped values. If the extreme values contradict the capped means, Winsorized is set but there is no interval.
	Winsorized *Winsorized `json:"-"`
	// Text summarizes the verdict in a sentence or two. Notes has additional warnings.
	Text  string   `json:"text"`
	Notes []string `json:"notes,omitempty"`
}

const (
	// An interval requires minKeys keys per arm. It also requires minWeight per arm, where the weight is the sum of
	// squared deviations divided by the largest one. For a rate, that is about the count of the rarer outcome. For
	// amounts, it ensures that no single value dominates.
	minKeys   = 500
	minWeight = 25
	// splitAlpha is the false positive rate of the sample ratio check.
	splitAlpha = 0.001
)

// Evaluate computes the verdict of a test from its sums. share is the rollout's share out of FullShare.
func Evaluate(t Test, share uint32, s Sums) Verdict {
	v := Verdict{Outcome: NotYet, Sums: s, Difference: s.Treatment.Mean - s.Control.Mean}
	v.Notes = s.notes(t)
	part := float64(share) / FullShare
	seen := s.Control.Seen + s.Treatment.Seen
	if share > 0 && share < FullShare && splitEvidence(s.Control.Seen, s.Treatment.Seen, part) > 1/splitAlpha {
		v.Outcome = WrongSplit
		v.Text = fmt.Sprintf("No verdict: sample ratio mismatch. The candidate has %s of %s keys, but its share "+
			"should be %s. Assignment is not random, for example because requests fail or are retried.",
			humanize.Count(s.Treatment.Seen), humanize.Count(seen), formatPercent(part))
		return v
	}
	if missing := s.insufficientData(t.Metric); missing != "" {
		v.Text = missing + s.meansSoFar(t.Metric)
		return v
	}
	a, b := s.Control.moments(), s.Treatment.moments()
	if !nearlyNormal(a, b) {
		// Capping changes what is compared, so it applies only while extreme values rule out an interval.
		w := winsorize(s.Control.Histogram, s.Treatment.Histogram)
		if w == nil || !nearlyNormal(w.Control, w.Treatment) {
			v.Text = fmt.Sprintf("No verdict yet: a few outliers among the %s keys dominate the variance, so a confidence interval would be unreliable.",
				humanize.Count(a.Keys+b.Keys)) + s.meansSoFar(t.Metric)
			return v
		}
		a, b = w.Control, w.Treatment
		v.Winsorized, v.Difference = w, b.Mean-a.Mean
	}
	n := float64(min(a.Keys, b.Keys))
	variance := a.variance()*n/float64(a.Keys) + b.variance()*n/float64(b.Keys)
	radius := halfWidth(n, variance, 1-t.Confidence)
	v.Interval = true
	v.Low = v.Difference - radius
	v.High = v.Difference + radius
	better, worse := v.Low > 0, v.High < 0
	if t.Goal == GoalLower {
		better, worse = worse, better
	}
	switch {
	case v.Low > -t.Margin && v.High < t.Margin:
		v.Outcome = Equal
	case better:
		v.Outcome = Better
	case worse:
		v.Outcome = Worse
	}
	v.Text = v.summary(t, radius)
	if v.isContradicted(t) {
		v.Text = fmt.Sprintf("No verdict: extreme values make the capped and uncapped means disagree; %s. If the extreme values are valid, "+
			"rely on the uncapped means. Wait for more users, or promote or roll back manually.", v.describeMeans(t, radius))
		v.Outcome, v.Interval, v.Low, v.High = NotYet, false, 0, 0
	}
	v.Notes = append(v.Notes, v.cappingNotes(t)...)
	return v
}

// insufficientData explains why there is too little data for an interval, or returns "" if there is enough.
func (s *Sums) insufficientData(metric string) string {
	a, b := &s.Control, &s.Treatment
	switch {
	case a.Seen+b.Seen == 0:
		return "No verdict yet: no routing keys (users) have been counted. Gateways report new keys every 10 seconds."
	case a.Keys+b.Keys == 0 && !s.Next.IsZero():
		return fmt.Sprintf("No verdict yet: %s keys were served, but each is counted only after its feedback window closes. The first window closes at %s.",
			humanize.Count(a.Seen+b.Seen), s.Next.UTC().Format("2 January 15:04:05 MST"))
	case a.Keys+b.Keys > 0 && a.Replied+b.Replied == 0:
		return fmt.Sprintf("No verdict yet: none of the %s keys has feedback for %s.", humanize.Count(a.Keys+b.Keys), metric)
	case min(a.Keys, b.Keys) < minKeys:
		return fmt.Sprintf("No verdict yet: the current version has %s counted keys and the candidate has %s; each needs %d.",
			humanize.Count(a.Keys), humanize.Count(b.Keys), minKeys)
	}
	return ""
}

// nearlyNormal reports whether the difference of two means is close enough to a normal distribution for an interval.
func nearlyNormal(a, b Moments) bool {
	all := a.merge(b)
	maxDeviation := max(all.Greatest-all.Mean, all.Mean-all.Least)
	sumSquares := a.Spread + b.Spread
	return min(a.Keys, b.Keys) >= minKeys && sumSquares >= 2*minWeight*maxDeviation*maxDeviation && !math.IsInf(sumSquares, 0)
}

// meansSoFar returns a sentence with both means for a verdict without an interval, or "" if there are no means yet.
func (s *Sums) meansSoFar(metric string) string {
	if min(s.Control.Keys, s.Treatment.Keys) == 0 || s.Control.Replied+s.Treatment.Replied == 0 {
		return ""
	}
	return " So far, " + s.means(metric, min(math.Abs(s.Control.Mean), math.Abs(s.Treatment.Mean))/10) + "."
}

func (s *Sums) means(metric string, uncertainty float64) string {
	return fmt.Sprintf("the mean of %s is %s for the candidate and %s for the current version",
		metric, formatNumber(s.Treatment.Mean, uncertainty), formatNumber(s.Control.Mean, uncertainty))
}

// isContradicted reports whether the values beyond the caps are credible evidence against the outcome.
func (v *Verdict) isContradicted(t Test) bool {
	switch v.Outcome {
	case Better, Worse:
		return v.uncappedExceeds(-math.Copysign(1, v.Difference), 0, credibleScore)
	case Equal:
		return v.uncappedExceeds(1, t.Margin, credibleScore) || v.uncappedExceeds(-1, t.Margin, credibleScore)
	}
	return false
}

// cappingNotes returns the warnings that a verdict on winsorized values needs.
func (v *Verdict) cappingNotes(t Test) (notes []string) {
	w, s := v.Winsorized, &v.Sums
	if w == nil {
		return nil
	}
	raw := s.Treatment.Mean - s.Control.Mean
	hasWinner := v.Outcome == Better || v.Outcome == Worse
	if (hasWinner && raw*v.Difference < 0) || (v.Outcome == Equal && math.Abs(raw) >= t.Margin) {
		notes = append(notes, "The uncapped means do not support this verdict; check whether the extreme values are errors.")
	}
	if used, all := w.Control.Keys+w.Treatment.Keys, s.Control.Keys+s.Treatment.Keys; used < all {
		notes = append(notes, fmt.Sprintf("The winsorized means leave out %s keys that an earlier release counted.", humanize.Count(all-used)))
	}
	return notes
}

// describe names the caps, such as "capped at 120".
func (w *Winsorized) describe() string {
	switch {
	case w.Lower == nil:
		return fmt.Sprintf("capped at %.6g", *w.Upper)
	case w.Upper == nil:
		return fmt.Sprintf("raised to %.6g", *w.Lower)
	}
	return fmt.Sprintf("limited to the range %.6g to %.6g", *w.Lower, *w.Upper)
}

// describeMeans describes the means, their difference and its interval.
func (v *Verdict) describeMeans(t Test, half float64) string {
	means := v.Sums.means(t.Metric, half)
	if w := v.Winsorized; w != nil {
		means += fmt.Sprintf(". Winsorized (%s of %s values %s), the means are %s and %s", humanize.Count(w.Capped),
			humanize.Count(w.Control.Keys+w.Treatment.Keys), w.describe(), formatNumber(w.Treatment.Mean, half), formatNumber(w.Control.Mean, half))
	}
	return means + fmt.Sprintf(", a difference of %s (from %s to %s)", formatSigned(v.Difference, half), formatSigned(v.Low, half), formatSigned(v.High, half))
}

// summary returns the text of a verdict that has an interval.
func (v *Verdict) summary(t Test, half float64) string {
	means := v.describeMeans(t, half)
	confidence := formatPercent(t.Confidence)
	switch v.Outcome {
	case Better, Worse:
		return fmt.Sprintf("The candidate is %s with %s confidence: %s.", v.Outcome, confidence, means)
	case Equal:
		return fmt.Sprintf("The versions are equivalent within a margin of %s, with %s confidence: %s.", formatNumber(t.Margin, half), confidence, means)
	}
	return fmt.Sprintf("No verdict yet: %s.", means)
}

// KeylessNote reports the share of requests without a routing key, or returns "" if there are none.
func (s *Sums) KeylessNote() string {
	if s.Random == 0 {
		return ""
	}
	return fmt.Sprintf("%s of %s keys are single requests that were sent without a routing key, so those users may see both versions. "+
		"Send the Weir-Key header, or configure the 'by' setting.", humanize.Count(s.Random), humanize.Count(s.Control.Seen+s.Treatment.Seen))
}

func (s *Sums) notes(t Test) (notes []string) {
	if len(s.Misnamed) > 0 {
		notes = append(notes, fmt.Sprintf("Feedback was received, but none for the metric %s. It contains these metrics: %s.",
			t.Metric, strings.Join(s.Misnamed, ", ")))
	}
	if note := s.KeylessNote(); note != "" {
		notes = append(notes, note)
	}
	if s.Late > 0 {
		notes = append(notes, fmt.Sprintf("Data for %s keys arrived too late to be counted.", humanize.Count(s.Late)))
	}
	if s.Damaged > 0 {
		notes = append(notes, fmt.Sprintf("%s journal segments, each covering a few seconds, are damaged and were skipped.", humanize.Count(s.Damaged)))
	}
	for _, node := range s.Silent {
		notes = append(notes, fmt.Sprintf("Node %s has not reported recently. If its disk has failed, its last 10 seconds of data are lost.", node))
	}
	return notes
}

// DecideTest decides whether a verdict promotes or rolls back the candidate automatically.
func DecideTest(t Test, v Verdict) Decision {
	d := Decision{Action: Continue, Why: v.Text}
	if t.Promote == "" || t.Promote == PromoteNever {
		return d
	}
	switch {
	case v.Outcome == Better, v.Outcome == Equal && t.Promote == PromoteEqual:
		d.Action = Promote
	case v.Outcome == Worse:
		d.Action = Rollback
	}
	return d
}

// formatNumber formats x with as many decimals as its uncertainty justifies.
func formatNumber(x, uncertainty float64) string {
	if math.Abs(x) >= 1e15 {
		return fmt.Sprintf("%.3g", x)
	}
	digits := 3
	if uncertainty > 0 {
		digits = min(max(1-int(math.Floor(math.Log10(uncertainty))), 0), 12)
	}
	return fmt.Sprintf("%.*f", digits, x)
}

func formatSigned(x, uncertainty float64) string {
	text := formatNumber(x, uncertainty)
	if x > 0 {
		return "+" + text
	}
	return text
}

func formatPercent(share float64) string { return fmt.Sprintf("%.4g%%", share*100) }
