package feedback

import (
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/traffic"
)

// stageDelay is how long a request stays open after its window, so that the last labels can reach the blob store.
const stageDelay = 3 * UploadInterval

// stage sums the labeled requests of one stage of a canary (J18). The deployment's join cannot serve for this: under load it
// holds a sample of 60 days, of which a stage is a tiny part. The join of a stage holds only the requests whose window is open.
type stage struct {
	key  *weirv1.StageKey
	join *join
	// current and candidate sum the requests whose window has closed.
	current, candidate *weirv1.LabeledSums
	read               uint64 // when the leader last asked for the sums, in Unix µs
}

func newStage(key *weirv1.StageKey) *stage {
	return &stage{key: key, join: newJoin(time.UnixMicro(int64(key.Since))), current: new(weirv1.LabeledSums), candidate: new(weirv1.LabeledSums)}
}

// closeWindows moves the requests that can get no more labels to the sums. Until then a request does not count, because the
// labels of one class, such as clicks, usually arrive first.
func (s *stage) closeWindows(now time.Time) {
	limit := time.Duration(s.key.Window)*time.Microsecond + stageDelay
	s.join.closeIf(now, func(_ uint64, r *request) bool {
		if len(r.served) == 0 {
			return r.isOrphanFor(pendingTime, now)
		}
		if age(r.served[0].Time, now) <= limit {
			return false
		}
		s.add(r, now)
		return true
	})
	s.join.sampleMore()
}

// add sums the records of a request whose label arrived within the window.
func (s *stage) add(r *request, now time.Time) {
	scored := scorer{now: now, total: new(weirv1.LiveTotals), records: make(map[versionKey][]labeled)}
	scored.add(r)
	isCounted := func(r labeled) bool { return !r.Shadow && r.labelTime <= r.Time+s.key.Window }
	addRequest(s.current, selectRecords(scored.records[versionKey{s.key.CurrentModel, s.key.CurrentVersion}], isCounted))
	addRequest(s.candidate, selectRecords(scored.records[versionKey{s.key.CandidateModel, s.key.CandidateVersion}], isCounted))
}

// addRequest adds the labeled records of one request as one observation, because they are not independent.
func addRequest(sums *weirv1.LabeledSums, records []labeled) {
	var loss float64
	records = slices.DeleteFunc(records, func(r labeled) bool {
		p, ok := r.probabilityOf(r.class)
		if ok {
			loss -= math.Log(p)
		}
		return !ok
	})
	if len(records) == 0 {
		return
	}
	version := records[0].version
	if sums.Classes == nil {
		sums.Classes = make(map[uint64]*weirv1.RatioSums)
	}
	sums.Positive = hashClass(positiveClass(version))
	sums.LogLoss = traffic.AddPair(sums.LogLoss, loss, float64(len(records)))
	for _, class := range version.Classes {
		var predicted, observed float64
		for _, r := range records {
			p, _ := r.probabilityOf(class) // The records without a probability are gone.
			predicted += p
			if r.class == class {
				observed++
			}
		}
		sums.Classes[class] = traffic.AddPair(sums.Classes[class], predicted, observed)
	}
}

// labeled returns a copy of the sums, in which the candidate's positive class is that of both versions.
func (s *stage) labeled() *traffic.Labeled {
	side := func(sums *weirv1.LabeledSums) traffic.LabeledSide {
		return traffic.LabeledSide{LogLoss: proto.CloneOf(sums.LogLoss), Calibration: proto.CloneOf(sums.Classes[s.candidate.Positive])}
	}
	return &traffic.Labeled{Control: side(s.current), Treatment: side(s.candidate)}
}

// sums returns the stage in its stored form.
func (s *stage) sums() *weirv1.StageSums {
	return &weirv1.StageSums{Key: s.key, Open: s.join.sums(), Current: s.current, Candidate: s.candidate, Read: s.read}
}

// load restores the result of sums into an empty stage.
func (s *stage) load(sums *weirv1.StageSums) {
	s.join.load(sums.Open)
	proto.Merge(s.current, sums.Current)
	proto.Merge(s.candidate, sums.Candidate)
	s.read = max(s.read, sums.Read)
}
