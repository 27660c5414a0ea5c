package traffic

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/humanize"
)

// Outcome is what a test says.
type Outcome string

// The outcomes.
const (
	NotYet     Outcome = "not yet"
	Better     Outcome = "better"      // The new version is better than the one in place.
	Worse      Outcome = "worse"       // It is worse.
	Equal      Outcome = "equal"       // They differ by less than the margin.
	WrongSplit Outcome = "wrong split" // The arms do not have the shares that they should, so nothing can be said.
)

// Side has the sums of one arm. One observation is one key.
type Side struct {
	// Seen is the number of keys that it has answered, and Keys how many of them are counted: their window has closed.
	Seen uint64 `json:"seen"`
	Keys uint64 `json:"keys"`
	// Replied is how many of the counted keys had feedback.
	Replied uint64 `json:"replied"`
	// Mean of the counted keys, the sum of the squared distances from it, and the least and the greatest.
	Mean     float64 `json:"mean"`
	Spread   float64 `json:"spread"`
	Least    float64 `json:"least"`
	Greatest float64 `json:"greatest"`
	// Histogram has the values of the counted keys, except for those that a release without histograms counted.
	Histogram Histogram `json:"-"`
}

// add counts a key.
func (s *Side) add(x float64) {
	s.Keys++
	if s.Keys == 1 {
		s.Least, s.Greatest = x, x
	}
	s.Least, s.Greatest = min(s.Least, x), max(s.Greatest, x)
	distance := x - s.Mean
	s.Mean += distance / float64(s.Keys)
	s.Spread += distance * (x - s.Mean)
	s.Histogram.add(constant(x, 1))
}

func (s *Side) moments() Moments { return Moments{s.Keys, s.Mean, s.Spread, s.Least, s.Greatest} }

// Sums are all that a verdict rests on.
type Sums struct {
	Control   Side `json:"control"`
	Treatment Side `json:"treatment"`
	// Random is the number of seen keys that stand for one request each, since its caller named none.
	Random uint64 `json:"random,omitempty"`
	// Late is the number of keys whose news came after they were counted.
	Late uint64 `json:"late,omitempty"`
	// Damaged is the number of segments, of some seconds of one gateway, that could not be read.
	Damaged uint64 `json:"damaged,omitempty"`
	// Silent names nodes whose last news may be missing.
	Silent []string `json:"silent,omitempty"`
	// Misnamed are names that feedback had, if none had that of the metric.
	Misnamed []string `json:"misnamed,omitempty"`
	// Next is when the next key is counted; zero if none waits.
	Next time.Time `json:"next,omitzero"`
}

// Verdict is what a test says now.
type Verdict struct {
	Outcome Outcome `json:"outcome"`
	// Difference of the means, new version minus old one, and the interval in which it lies with the wanted confidence, however often
	// one looks. Interval is false while there are too few keys for one.
	Difference float64 `json:"difference"`
	Interval   bool    `json:"interval"`
	Low        float64 `json:"low"`
	High       float64 `json:"high"`
	Sums       Sums    `json:"sums"`
	// Winsorized is set if extreme values were capped. The outcome, the difference and the interval then refer to it.
	// If the extreme values contradict the capped means, it is set but there is no interval.
	Winsorized *Winsorized `json:"-"`
	// Text says all this in a sentence or two, and Notes what a reader should know besides.
	Text  string   `json:"text"`
	Notes []string `json:"notes,omitempty"`
}

const (
	// An interval needs so many keys an arm. It also needs so much weight: the sum of the squared distances from the mean, as multiples of
	// the greatest one. For a rate these are the rarer events; for amounts it asks that no single one decides.
	leastKeys   = 500
	leastWeight = 25
	// A right split is taken for a wrong one with this probability.
	splitAlpha = 0.001
)

// Judge says what the sums of a test mean. share is that of the trial, in parts of Whole.
func Judge(t Test, share uint32, s Sums) Verdict {
	v := Verdict{Outcome: NotYet, Sums: s, Difference: s.Treatment.Mean - s.Control.Mean}
	v.Notes = s.notes(t)
	part := float64(share) / Whole
	seen := s.Control.Seen + s.Treatment.Seen
	if share > 0 && share < Whole && splitEvidence(s.Control.Seen, s.Treatment.Seen, part) > 1/splitAlpha {
		v.Outcome = WrongSplit
		v.Text = fmt.Sprintf("No verdict: sample ratio mismatch. The candidate has %s of %s keys, but its share "+
			"should be %s. Assignment is not random, for example because requests fail or are retried.",
			humanize.Count(s.Treatment.Seen), humanize.Count(seen), percent(part))
		return v
	}
	if missing := s.missing(t.Metric); missing != "" {
		v.Text = missing + s.meansSoFar(t.Metric)
		return v
	}
	a, b := s.Control.moments(), s.Treatment.moments()
	if !nearlyNormal(a, b) {
		// Capping changes what is compared, so it applies only while extreme values rule out an interval.
		w := winsorize(s.Control.Histogram, s.Treatment.Histogram)
		if w == nil || !nearlyNormal(w.Control, w.Treatment) {
			v.Text = fmt.Sprintf("No verdict yet: a few outliers among the %s keys dominate the variance, so a confidence interval would be unreliable.", humanize.Count(a.Keys+b.Keys)) + s.meansSoFar(t.Metric)
			return v
		}
		a, b = w.Control, w.Treatment
		v.Winsorized, v.Difference = w, b.Mean-a.Mean
	}
	n := float64(min(a.Keys, b.Keys))
	variance := a.variance()*n/float64(a.Keys) + b.variance()*n/float64(b.Keys)
	half := halfWidth(n, variance, 1-t.Confidence)
	v.Interval, v.Low, v.High = true, v.Difference-half, v.Difference+half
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
	v.Text = v.words(t, half)
	if v.isContradicted(t) {
		v.Text = fmt.Sprintf("No verdict: extreme values make the capped and uncapped means disagree; %s. If the extreme values are valid, rely on the uncapped means. "+"Wait for more users, or promote or roll back manually.", v.figures(t, half))
		v.Outcome, v.Interval, v.Low, v.High = NotYet, false, 0, 0
	}
	v.Notes = append(v.Notes, v.cappingNotes(t)...)
	return v
}

// missing says why there is no interval yet, if there is none.
func (s *Sums) missing(metric string) string {
	a, b := &s.Control, &s.Treatment
	switch {
	case a.Seen+b.Seen == 0:
		return "No verdict yet: no routing keys (users) have been counted. Gateways report new keys every 10 seconds."
	case a.Keys+b.Keys == 0 && !s.Next.IsZero():
		return fmt.Sprintf("No verdict yet: %s keys were served, but each is counted only after its feedback window closes. The first window closes at %s.",
			humanize.Count(a.Seen+b.Seen), s.Next.UTC().Format("2 January 15:04:05 MST"))
	case a.Keys+b.Keys > 0 && a.Replied+b.Replied == 0:
		return fmt.Sprintf("No verdict yet: none of the %s keys has feedback for %s.", humanize.Count(a.Keys+b.Keys), metric)
	case min(a.Keys, b.Keys) < leastKeys:
		return fmt.Sprintf("No verdict yet: the current version has %s counted keys and the candidate has %s; each needs %d.", humanize.Count(a.Keys), humanize.Count(b.Keys), leastKeys)
	}
	return ""
}

// nearlyNormal reports whether the difference of two means is close enough to a normal distribution for an interval.
func nearlyNormal(a, b Moments) bool {
	all := a.merge(b)
	longest, spread := max(all.Greatest-all.Mean, all.Mean-all.Least), a.Spread+b.Spread
	return min(a.Keys, b.Keys) >= leastKeys && spread >= 2*leastWeight*longest*longest && !math.IsInf(spread, 0)
}

// meansSoFar returns a sentence with both means for a verdict without an interval, or "" if there are no means yet.
func (s *Sums) meansSoFar(metric string) string {
	if min(s.Control.Keys, s.Treatment.Keys) == 0 || s.Control.Replied+s.Treatment.Replied == 0 {
		return ""
	}
	return " So far, " + s.means(metric, min(math.Abs(s.Control.Mean), math.Abs(s.Treatment.Mean))/10) + "."
}

func (s *Sums) means(metric string, uncertain float64) string {
	return fmt.Sprintf("the mean of %s is %s for the candidate and %s for the current version",
		metric, number(s.Treatment.Mean, uncertain), number(s.Control.Mean, uncertain))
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
	if hasWinner && raw*v.Difference < 0 || v.Outcome == Equal && math.Abs(raw) >= t.Margin {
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

// figures describes the means, their difference and its interval.
func (v *Verdict) figures(t Test, half float64) string {
	means := v.Sums.means(t.Metric, half)
	if w := v.Winsorized; w != nil {
		means += fmt.Sprintf(". Winsorized (%s of %s values %s), the means are %s and %s", humanize.Count(w.Capped),
			humanize.Count(w.Control.Keys+w.Treatment.Keys), w.describe(), number(w.Treatment.Mean, half), number(w.Control.Mean, half))
	}
	return means + fmt.Sprintf(", a difference of %s (from %s to %s)", signed(v.Difference, half), signed(v.Low, half), signed(v.High, half))
}

// words says what an interval means.
func (v *Verdict) words(t Test, half float64) string {
	means, sure := v.figures(t, half), percent(t.Confidence)
	switch v.Outcome {
	case Better, Worse:
		return fmt.Sprintf("The candidate is %s with %s confidence: %s.", v.Outcome, sure, means)
	case Equal:
		return fmt.Sprintf("The versions are equivalent within a margin of %s, with %s confidence: %s.", number(t.Margin, half), sure, means)
	}
	return fmt.Sprintf("No verdict yet: %s.", means)
}

func (s *Sums) notes(t Test) (notes []string) {
	seen := s.Control.Seen + s.Treatment.Seen
	if len(s.Misnamed) > 0 {
		notes = append(notes, fmt.Sprintf("Feedback was received, but none for the metric %s. It contains these metrics: %s.", t.Metric, strings.Join(s.Misnamed, ", ")))
	}
	if s.Random > 0 {
		notes = append(notes, fmt.Sprintf("%s of %s keys are single requests that were sent without a routing key, so "+"those users may see both versions. Send the Weir-Key header, or configure the 'by' setting.", humanize.Count(s.Random), humanize.Count(seen)))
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

// DecideTest says whether a test ends by itself.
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

// number writes a value as exactly as its uncertainty allows.
func number(x, uncertain float64) string {
	if math.Abs(x) >= 1e15 {
		return fmt.Sprintf("%.3g", x)
	}
	digits := 3
	if uncertain > 0 {
		digits = min(max(1-int(math.Floor(math.Log10(uncertain))), 0), 12)
	}
	return fmt.Sprintf("%.*f", digits, x)
}

func signed(x, uncertain float64) string {
	text := number(x, uncertain)
	if x > 0 {
		return "+" + text
	}
	return text
}

func percent(share float64) string { return fmt.Sprintf("%.4g%%", share*100) }
