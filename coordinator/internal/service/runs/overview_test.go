package runs

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestExplanationCache(t *testing.T) {
	ended := time.Unix(1000, 0)
	explained := &weirv1.ExplainRunResponse{Sentence: "train failed"}
	var p explanationCache
	isCached := func(id string, ended time.Time) bool {
		_, ok := p.get(&weirv1.RunSummary{Id: id, EndedAt: timestamppb.New(ended)})
		return ok
	}
	failed := &weirv1.Run{Id: "a", State: weirv1.RunState_RUN_STATE_FAILED, EndedAt: timestamppb.New(ended)}
	if p.put(failed, explained, ended.Add(time.Second)); isCached("a", ended) {
		t.Error("cached a run whose log may be incomplete")
	}
	if p.put(failed, explained, ended.Add(time.Minute)); !isCached("a", ended) {
		t.Error("a finished run is not cached")
	}
	if isCached("a", ended.Add(time.Hour)) {
		t.Error("cache hit for a run that was retried")
	}
	if _, ok := p.get(&weirv1.RunSummary{Id: "a"}); ok {
		t.Error("cache hit for a run that is active again")
	}
	succeeded := &weirv1.Run{Id: "b", State: weirv1.RunState_RUN_STATE_SUCCEEDED, EndedAt: timestamppb.New(ended), Spec: "name: b"}
	p.put(succeeded, explained, ended.Add(time.Minute))
	if known, ok := p.get(&weirv1.RunSummary{Id: "b", EndedAt: timestamppb.New(ended)}); !ok || known.explained != nil || known.run.Spec != "" {
		t.Errorf("entry of a successful run = %+v", known)
	}
}
