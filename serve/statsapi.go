package serve

import (
	"maps"
	"slices"
	"strconv"
	"time"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
)

// statistics describes a model version in the format of Triton's statistics extension. Details has Weir's additions.
type statistics struct {
	Name           string              `json:"name"`
	Version        string              `json:"version"`
	LastInference  uint64              `json:"last_inference"` // milliseconds since 1970
	InferenceCount uint64              `json:"inference_count"`
	ExecutionCount uint64              `json:"execution_count"`
	Times          map[string]duration `json:"inference_stats"`
	Batches        []struct{}          `json:"batch_stats"`
	Details        details             `json:"weir"`
}

// statistics returns a snapshot of the counters.
func (s *versionStats) statistics() statistics {
	s.mu.Lock()
	defer s.mu.Unlock()
	result := statistics{
		Name: s.name, Version: strconv.FormatUint(s.version, 10), InferenceCount: s.records, ExecutionCount: s.predict.Count,
		Times: map[string]duration{
			"success": s.success, "fail": s.failure, "queue": s.queue,
			"compute_input": s.decode, "compute_infer": s.predict, "compute_output": s.encode, "cache_hit": {}, "cache_miss": {},
		},
		Batches: []struct{}{}, Details: s.details(time.Now()),
	}
	if !s.last.IsZero() {
		result.LastInference = uint64(s.last.UnixMilli())
	}
	return result
}

// statisticsOf returns the statistics of a version. They are empty if it is not loaded.
func (p *Process) statisticsOf(deployment string, version *weirv1.ServedVersion) statistics {
	v := p.cache.find(version)
	if v == nil {
		return (&versionStats{name: deployment, version: version.GetVersion()}).statistics()
	}
	s := v.statsFor(p.metrics, deployment, version.GetVersion()).statistics()
	s.Details.MemoryBytes = p.cache.bytesOf(v)
	return s
}

// handleStatistics responds with the statistics of the given versions, which are keyed by deployment.
func (p *Process) handleStatistics(r *protocol.Request, versions map[string][]*weirv1.ServedVersion) (*protocol.Answer, error) {
	all := []statistics{}
	for _, deployment := range slices.Sorted(maps.Keys(versions)) {
		for _, v := range versions[deployment] {
			all = append(all, p.statisticsOf(deployment, v))
		}
	}
	if r.Protocol == protocol.HTTP {
		if rejection := r.CheckMethod("GET"); rejection != nil {
			return rejection, nil
		}
		return protocol.JSONResponse(map[string][]statistics{"model_stats": all}), nil
	}
	response := &inferencev2.ModelStatisticsResponse{}
	for _, m := range all {
		times := func(name string) *inferencev2.StatisticDuration {
			return &inferencev2.StatisticDuration{Count: m.Times[name].Count, Ns: m.Times[name].Nanoseconds}
		}
		response.ModelStats = append(response.ModelStats, &inferencev2.ModelStatistics{
			Name: m.Name, Version: m.Version, LastInference: m.LastInference,
			InferenceCount: m.InferenceCount, ExecutionCount: m.ExecutionCount,
			InferenceStats: &inferencev2.InferStatistics{
				Success: times("success"), Fail: times("fail"), Queue: times("queue"),
				ComputeInput: times("compute_input"), ComputeInfer: times("compute_infer"), ComputeOutput: times("compute_output"),
			},
		})
	}
	return protocol.ProtoResponse(response), nil
}
