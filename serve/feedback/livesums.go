package feedback

import (
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// stageRetention is how long a stage is aggregated after the leader last asked for it, which it does until the stage ends.
const stageRetention = 3 * checkpointInterval

// liveSums are the aggregates of a deployment's predictions and feedback.
type liveSums struct {
	join  *join
	stage *stage // nil unless a canary needs labels
}

// watch starts to aggregate a stage, or continues to. It does nothing if key is nil.
func (l *liveSums) watch(key *weirv1.StageKey, now time.Time) {
	if key == nil {
		return
	}
	if l.stage == nil || !proto.Equal(l.stage.key, key) {
		l.stage = newStage(key)
	}
	l.stage.read = uint64(now.UnixMicro())
}

func (l *liveSums) add(events *weirv1.TrialNews) {
	if l.stage != nil {
		l.stage.join.add(proto.CloneOf(events)) // A join marks ambiguous predictions in place.
	}
	l.join.add(events)
}

func (l *liveSums) addDamaged() { l.join.addDamaged() }

func (l *liveSums) expire(now time.Time) {
	l.join.expire(now)
	if l.stage != nil && age(l.stage.read, now) > stageRetention {
		l.stage = nil
	}
	if l.stage != nil {
		l.stage.closeWindows(now)
	}
}

func (l *liveSums) state(segments map[string]uint64, _ time.Time) proto.Message {
	sums := l.join.sums()
	sums.Segments = segments
	if l.stage != nil {
		sums.Stage = l.stage.sums()
	}
	return sums
}

func (l *liveSums) restore(content []byte) (segments map[string]uint64, err error) {
	sums := new(weirv1.LiveSums)
	if err := decompress(content, sums); err != nil || sums.Created != l.join.created {
		return nil, err
	}
	l.join.load(sums)
	if key := sums.Stage.GetKey(); key != nil && l.stage == nil {
		l.stage = newStage(key)
	}
	if l.stage != nil && proto.Equal(l.stage.key, sums.Stage.GetKey()) {
		l.stage.load(sums.Stage)
	}
	return sums.Segments, nil
}
