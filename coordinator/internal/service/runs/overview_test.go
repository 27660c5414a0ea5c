package runs

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestEndedRunsAreExplainedOnce(t *testing.T) {
	ended := time.Unix(1000, 0)
	explained := &weirv1.ExplainRunResponse{Sentence: "train failed"}
	var p explanationCache
	knows := func(id string, ended time.Time) bool {
		_, ok := p.of(&weirv1.RunSummary{Id: id, EndedAt: timestamppb.New(ended)})
		return ok
	}
	failed := &weirv1.Run{Id: "a", State: weirv1.RunState_RUN_STATE_FAILED, EndedAt: timestamppb.New(ended)}
	if p.keep(failed, explained, ended.Add(time.Second)); knows("a", ended) {
		t.Error("its last words may still come")
	}
	if p.keep(failed, explained, ended.Add(time.Minute)); !knows("a", ended) {
		t.Error("a run that has ended is not remembered")
	}
	if knows("a", ended.Add(time.Hour)) {
		t.Error("it was tried again since")
	}
	if _, ok := p.of(&weirv1.RunSummary{Id: "a"}); ok {
		t.Error("it goes on again")
	}
	succeeded := &weirv1.Run{Id: "b", State: weirv1.RunState_RUN_STATE_SUCCEEDED, EndedAt: timestamppb.New(ended), Spec: "name: b"}
	p.keep(succeeded, explained, ended.Add(time.Minute))
	if known, ok := p.of(&weirv1.RunSummary{Id: "b", EndedAt: timestamppb.New(ended)}); !ok || known.explained != nil || known.run.Spec != "" {
		t.Errorf("of a run that has succeeded there is %+v", known)
	}
}
