package feedback

import (
	"context"
	"math"
	"net/http"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/traffic"
)

// Response is one version's response to a request that a shadow rollout sent to both versions.
type Response struct {
	Code int
	// GRPC is set if the body is a ModelInferResponse message.
	GRPC bool
	// ContentEncoding and JSONBytes are as in protocol.Header.
	ContentEncoding string
	JSONBytes       int
	Body            []byte
	Took            time.Duration
}

// responsePair holds both versions' responses to one request.
type responsePair struct {
	rollout         *weirv1.Trial
	control, shadow Response
}

// Compare queues the responses of the current version and the shadow candidate for comparison, and retains their bodies
// until then. It never blocks: if the queue is full, the pair is counted as skipped.
func (j *Journal) Compare(rollout *weirv1.Trial, control, shadow Response) {
	select {
	case j.pairs <- responsePair{rollout, control, shadow}:
	default:
		j.addComparison(rollout, &weirv1.AnswersCompared{Passed: 1})
	}
}

// compareAll compares queued pairs until ctx is done.
func (j *Journal) compareAll(ctx context.Context) {
	for {
		select {
		case p := <-j.pairs:
			j.addComparison(p.rollout, compare(&p.control, &p.shadow))
		case <-ctx.Done():
			return
		}
	}
}

// addComparison adds a comparison to the next journal write.
func (j *Journal) addComparison(rollout *weirv1.Trial, sums *weirv1.AnswersCompared) {
	j.mu.Lock()
	defer j.mu.Unlock()
	events := j.eventsOf(rollout)
	if events.comparison == nil {
		events.comparison = &weirv1.AnswersCompared{}
	}
	traffic.AddCompared(events.comparison, sums)
}

// compare summarizes the differences between two responses to one request. It skips requests that the current version
// failed and copies that were shed under load, because neither reflects on the candidate.
func compare(control, shadow *Response) *weirv1.AnswersCompared {
	switch {
	case control.Code >= 400, shadow.Code == http.StatusTooManyRequests, shadow.Code == http.StatusServiceUnavailable:
		return &weirv1.AnswersCompared{Passed: 1}
	case shadow.Code >= 400:
		return &weirv1.AnswersCompared{Requests: 1, Failed: 1}
	}
	old, err := control.tensors()
	if err != nil {
		return &weirv1.AnswersCompared{Passed: 1}
	}
	candidate, err := shadow.tensors()
	if err != nil {
		return &weirv1.AnswersCompared{Passed: 1}
	}
	sums := &weirv1.AnswersCompared{Requests: 1, ControlTimes: latencyHistogram(control), TreatmentTimes: latencyHistogram(shadow)}
	for _, a := range old {
		if a.name == protocol.ContributionsOutput { // An explanation comes last, and is not a prediction.
			break
		}
		for _, b := range candidate {
			if a.name == b.name {
				sums.Records = max(sums.Records, uint64(max(a.records, 0)))
				a.compare(&b, sums)
			}
		}
	}
	return sums
}

func latencyHistogram(r *Response) []uint64 {
	times := make([]uint64, traffic.TimesIndex(r.Took)+1)
	times[len(times)-1] = 1
	return times
}

func (t *tensor) compare(other *tensor, sums *weirv1.AnswersCompared) {
	for i := range min(len(t.strings), len(other.strings)) {
		sums.Classes++
		if t.strings[i] == other.strings[i] {
			sums.Same++
		}
	}
	if len(t.numbers) != len(other.numbers) { // The versions have different classes.
		return
	}
	for i, x := range t.numbers {
		shift := other.numbers[i] - x
		if math.IsNaN(shift) || math.IsInf(shift, 0) {
			continue
		}
		sums.Scores++
		sums.Shift += shift
		sums.Distance += math.Abs(shift)
		sums.Largest = max(sums.Largest, math.Abs(shift))
	}
}
