package runs

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestExplanationCache(t *testing.T) {
	endedAt := time.Unix(1000, 0)
	explanation := &weirv1.ExplainRunResponse{Sentence: "train failed"}
	var cache explanationCache
	isCached := func(id string, endedAt time.Time) bool {
		_, ok := cache.get(&weirv1.RunSummary{Id: id, EndedAt: timestamppb.New(endedAt)})
		return ok
	}
	failed := &weirv1.Run{Id: "a", State: weirv1.RunState_RUN_STATE_FAILED, EndedAt: timestamppb.New(endedAt)}
	cache.put(failed, explanation, endedAt.Add(time.Second))
	if isCached("a", endedAt) {
		t.Error("cached a run whose log may be incomplete")
	}
	cache.put(failed, explanation, endedAt.Add(time.Minute))
	if !isCached("a", endedAt) {
		t.Error("a finished run is not cached")
	}
	if isCached("a", endedAt.Add(time.Hour)) {
		t.Error("cache hit for a run that was retried")
	}
	if _, ok := cache.get(&weirv1.RunSummary{Id: "a"}); ok {
		t.Error("cache hit for a run that is active again")
	}
	succeeded := &weirv1.Run{Id: "b", State: weirv1.RunState_RUN_STATE_SUCCEEDED, EndedAt: timestamppb.New(endedAt), Spec: "name: b"}
	cache.put(succeeded, explanation, endedAt.Add(time.Minute))
	if known, ok := cache.get(&weirv1.RunSummary{Id: "b", EndedAt: timestamppb.New(endedAt)}); !ok || known.explanation != nil || known.run.Spec != "" {
		t.Errorf("entry of a successful run = %+v", known)
	}
}
