package gateway

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	"github.com/weir-ml/weir/inference/protocol"
)

// statistics collects the cumulative statistics of the given processes and merges them.
func (g *Gateway) statistics(ctx context.Context, processes []*process, r *protocol.Request) *protocol.Answer {
	var mu sync.Mutex // guards responses and rejection
	var responses [][]byte
	var rejection *protocol.Answer
	var wg sync.WaitGroup
	slots := make(chan struct{}, 32)
	for _, p := range processes {
		wg.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			request := *r
			a, err := p.forward(ctx, &request)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil: // Skip an unreachable process.
			case a.Code >= http.StatusBadRequest:
				rejection = a
			default:
				responses = append(responses, a.Body)
			}
		})
	}
	wg.Wait()
	if len(responses) == 0 && rejection != nil {
		return rejection
	}
	sum := sumJSON
	if r.Protocol == protocol.GRPC {
		sum = sumGRPC
	}
	content, err := sum(responses)
	if err != nil {
		return protocol.Errorf(http.StatusBadGateway, "read replica statistics: %v", err).Response()
	}
	a := &protocol.Answer{Code: http.StatusOK, Header: protocol.Header{JSONBytes: -1}, Body: content}
	if r.Protocol == protocol.HTTP {
		a.Header.ContentType = "application/json"
	}
	return a
}

// sumJSON merges responses of the form {"model_stats": […]}.
func sumJSON(responses [][]byte) ([]byte, error) {
	type object = map[string]any
	versions := make(map[string]object)
	for _, response := range responses {
		var all struct {
			Models []object `json:"model_stats"`
		}
		decoder := json.NewDecoder(bytes.NewReader(response))
		decoder.UseNumber() // Counts can exceed the precision of a float64.
		if err := decoder.Decode(&all); err != nil {
			return nil, err
		}
		for _, m := range all.Models {
			name, _ := m["name"].(string)
			version, _ := m["version"].(string)
			key := name + "\x00" + version
			scaleShares(m, recordsOf(m))
			versions[key], _ = merge("", versions[key], m).(object)
		}
	}
	models := []object{}
	for _, key := range slices.Sorted(maps.Keys(versions)) {
		m := versions[key]
		scaleShares(m, 1/recordsOf(m))
		models = append(models, m)
	}
	return json.Marshal(map[string][]object{"model_stats": models})
}

// recordsOf returns a version's inference count, or 1 if that is 0.
func recordsOf(stats map[string]any) float64 {
	n, _ := stats["inference_count"].(json.Number)
	return max(numberOf(n), 1)
}

// scaleShares multiplies the fractions of missing and unknown values by factor. sumJSON uses it to weight each process
// by its number of records.
func scaleShares(stats map[string]any, factor float64) {
	details, _ := stats["weir"].(map[string]any)
	for _, name := range []string{"missing_values", "unknown_values"} {
		shares, _ := details[name].(map[string]any)
		for column, share := range shares {
			if n, ok := share.(json.Number); ok {
				const digits = 12 // hides rounding errors
				shares[column] = json.Number(strconv.FormatFloat(numberOf(n)*factor, 'g', digits, 64))
			}
		}
	}
}

// maxFields are merged by maximum instead of by sum: the time of the last request, the drift statistics, and the bin
// bound that merged entries share.
var maxFields = []string{"last_inference", "prediction_drift", "drift_records", "measured_inputs", "up_to"}

// merge combines two JSON values of the field with the given name. Numbers are summed, except for maxFields. List
// entries with the same subject are merged, and a mean is recomputed from its sum and count.
func merge(name string, a, b any) any {
	switch b := b.(type) {
	case json.Number:
		first, ok := a.(json.Number)
		if !ok {
			return b
		}
		if slices.Contains(maxFields, name) {
			if numberOf(b) > numberOf(first) {
				return b
			}
			return first
		}
		x, errX := first.Int64()
		y, errY := b.Int64()
		if errX != nil || errY != nil {
			return json.Number(strconv.FormatFloat(numberOf(first)+numberOf(b), 'g', -1, 64))
		}
		return json.Number(strconv.FormatInt(x+y, 10))
	case map[string]any:
		first, ok := a.(map[string]any)
		if !ok || first == nil {
			return b
		}
		if _, isDrift := b["psi"].(json.Number); isDrift { // Keep the whole entry with the higher PSI, so that its detail matches.
			if fieldOf(b, "psi") > fieldOf(first, "psi") {
				return b
			}
			return first
		}
		if _, hasDrift := first["drift_since"].(string); hasDrift && fieldOf(first, "drift_records") >= fieldOf(b, "drift_records") {
			delete(b, "drift_since") // Keep the time that belongs to the larger count.
		}
		for key, value := range b {
			first[key] = merge(key, first[key], value)
		}
		if mean, hasMean := first["mean"]; hasMean && !isObject(mean) { // An object here is a custom metric named "mean".
			first["mean"] = meanOf(first["sum"], first["count"])
		}
		return first
	case []any:
		first, _ := a.([]any)
		for _, entry := range b {
			subject := subjectOf(entry)
			if i := slices.IndexFunc(first, func(known any) bool { return subject != "" && subjectOf(known) == subject }); i >= 0 {
				first[i] = merge("", first[i], entry)
			} else {
				first = append(first, entry)
			}
		}
		slices.SortStableFunc(first, func(a, b any) int {
			return cmp.Or(cmp.Compare(fieldOf(a, "up_to"), fieldOf(b, "up_to")), cmp.Compare(fieldOf(b, "psi"), fieldOf(a, "psi")))
		})
		return first
	}
	return b
}

func isObject(value any) bool {
	_, is := value.(map[string]any)
	return is
}

// meanOf returns sum/count, or nil if count is 0.
func meanOf(sum, count any) any {
	total, _ := sum.(json.Number)
	n, _ := count.(json.Number)
	if numberOf(n) == 0 {
		return nil
	}
	return json.Number(strconv.FormatFloat(numberOf(total)/numberOf(n), 'g', -1, 64))
}

// subjectOf returns the key by which list entries are matched: an input name or a bin's upper bound. It returns "" for
// other entries.
func subjectOf(entry any) string {
	if input, ok := entry.(string); ok {
		return input
	}
	object, _ := entry.(map[string]any)
	if input, ok := object["input"].(string); ok {
		return input
	}
	bound, _ := object["up_to"].(json.Number)
	return bound.String()
}

func fieldOf(entry any, name string) float64 {
	object, _ := entry.(map[string]any)
	n, _ := object[name].(json.Number)
	return numberOf(n)
}

func numberOf(n json.Number) float64 {
	value, _ := n.Float64() // 0 if the number is absent
	return value
}

// sumGRPC is like sumJSON for ModelStatisticsResponse messages.
func sumGRPC(responses [][]byte) ([]byte, error) {
	sums := make(map[string]*inferencev2.ModelStatistics)
	for _, response := range responses {
		all := new(inferencev2.ModelStatisticsResponse)
		if err := proto.Unmarshal(response, all); err != nil {
			return nil, err
		}
		for _, m := range all.GetModelStats() {
			key := m.GetName() + "\x00" + m.GetVersion()
			sum := sums[key]
			if sum == nil {
				sums[key] = m
				continue
			}
			sum.LastInference = max(sum.LastInference, m.LastInference)
			sum.InferenceCount += m.InferenceCount
			sum.ExecutionCount += m.ExecutionCount
			if sum.InferenceStats == nil {
				sum.InferenceStats = new(inferencev2.InferStatistics)
			}
			s, n := sum.InferenceStats, m.GetInferenceStats()
			for _, times := range []struct {
				to   **inferencev2.StatisticDuration
				from *inferencev2.StatisticDuration
			}{
				{&s.Success, n.GetSuccess()},
				{&s.Fail, n.GetFail()},
				{&s.Queue, n.GetQueue()},
				{&s.ComputeInput, n.GetComputeInput()},
				{&s.ComputeInfer, n.GetComputeInfer()},
				{&s.ComputeOutput, n.GetComputeOutput()},
			} {
				*times.to = &inferencev2.StatisticDuration{
					Count: (*times.to).GetCount() + times.from.GetCount(), Ns: (*times.to).GetNs() + times.from.GetNs(),
				}
			}
		}
	}
	response := new(inferencev2.ModelStatisticsResponse)
	response.ModelStats = slices.Collect(maps.Values(sums))
	slices.SortFunc(response.ModelStats, func(a, b *inferencev2.ModelStatistics) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Version, b.Version))
	})
	return proto.Marshal(response)
}
