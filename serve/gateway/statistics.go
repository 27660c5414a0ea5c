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
	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/protocol"
)

// statistics asks processes for what they have counted since their starts, and adds it up.
func (g *Gateway) statistics(ctx context.Context, processes []*process, r *mux.Request) *mux.Answer {
	var mu sync.Mutex // guards answers and refusal
	var answers [][]byte
	var refusal *mux.Answer
	var asking sync.WaitGroup
	places := make(chan struct{}, 32)
	for _, p := range processes {
		asking.Go(func() {
			places <- struct{}{}
			defer func() { <-places }()
			request := *r
			a, err := p.ask(ctx, &request)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil: // It has nothing to tell.
			case a.Code >= http.StatusBadRequest:
				refusal = a
			default:
				answers = append(answers, a.Body)
			}
		})
	}
	asking.Wait()
	if len(answers) == 0 && refusal != nil {
		return refusal
	}
	sum := sumJSON
	if r.Protocol == mux.GRPC {
		sum = sumGRPC
	}
	content, err := sum(answers)
	if err != nil {
		return protocol.Refuse(http.StatusBadGateway, "read replica statistics: %v", err).Answer()
	}
	a := &mux.Answer{Code: http.StatusOK, Header: mux.Header{JSONBytes: -1}, Body: content}
	if r.Protocol == mux.HTTP {
		a.Header.ContentType = "application/json"
	}
	return a
}

// sumJSON adds up answers of the form {"model_stats": […]}.
func sumJSON(answers [][]byte) ([]byte, error) {
	type object = map[string]any
	versions := make(map[string]object)
	for _, answer := range answers {
		var all struct {
			Models []object `json:"model_stats"`
		}
		decoder := json.NewDecoder(bytes.NewReader(answer))
		decoder.UseNumber() // Counts can be larger than a float64 has digits.
		if err := decoder.Decode(&all); err != nil {
			return nil, err
		}
		for _, m := range all.Models {
			name, _ := m["name"].(string)
			version, _ := m["version"].(string)
			key := name + "\x00" + version
			scaleShares(m, recordsOf(m))
			versions[key], _ = add("", versions[key], m).(object)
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

// recordsOf returns how many records a version was asked about, at least one.
func recordsOf(figures map[string]any) float64 {
	n, _ := figures["inference_count"].(json.Number)
	return max(numberOf(n), 1)
}

// scaleShares multiplies the shares of values by a factor. Those of each process count by its records.
func scaleShares(figures map[string]any, factor float64) {
	details, _ := figures["weir"].(map[string]any)
	for _, name := range []string{"missing_values", "unknown_values"} {
		shares, _ := details[name].(map[string]any)
		for column, share := range shares {
			if n, ok := share.(json.Number); ok {
				const digits = 12 // hides that products are rounded
				shares[column] = json.Number(strconv.FormatFloat(numberOf(n)*factor, 'g', digits, 64))
			}
		}
	}
}

// greatest are the figures of which the greatest counts: the time of the last request, how far a process sees the data drift, and the bound
// that entries have in common.
var greatest = []string{"last_inference", "prediction_drift", "drift_records", "measured_inputs", "up_to"}

// add returns two figures of JSON with a name as one. Numbers are added unless they are among the greatest, and so are the entries of lists
// that are about the same. A mean follows from the sum and the count beside it.
func add(name string, a, b any) any {
	switch b := b.(type) {
	case json.Number:
		first, ok := a.(json.Number)
		if !ok {
			return b
		}
		if slices.Contains(greatest, name) {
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
		if _, isDrift := b["psi"].(json.Number); isDrift { // The detail belongs to the PSI.
			if fieldOf(b, "psi") > fieldOf(first, "psi") {
				return b
			}
			return first
		}
		if _, has := first["drift_since"].(string); has && fieldOf(first, "drift_records") >= fieldOf(b, "drift_records") {
			delete(b, "drift_since") // The time belongs to the greatest count.
		}
		for key, value := range b {
			first[key] = add(key, first[key], value)
		}
		if mean, is := first["mean"]; is && !isObject(mean) { // A metric may be called so, too.
			first["mean"] = meanOf(first["sum"], first["count"])
		}
		return first
	case []any:
		first, _ := a.([]any)
		for _, entry := range b {
			subject := subjectOf(entry)
			if i := slices.IndexFunc(first, func(known any) bool { return subject != "" && subjectOf(known) == subject }); i >= 0 {
				first[i] = add("", first[i], entry)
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

// meanOf returns the mean of count numbers with a sum; nil of none.
func meanOf(sum, count any) any {
	total, _ := sum.(json.Number)
	n, _ := count.(json.Number)
	if numberOf(n) == 0 {
		return nil
	}
	return json.Number(strconv.FormatFloat(numberOf(total)/numberOf(n), 'g', -1, 64))
}

// subjectOf returns what an entry of a list is about: an input, or the bound up to which it counts. It is empty for anything else.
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
	value, _ := n.Float64() // 0 for none
	return value
}

// sumGRPC does the same for messages.
func sumGRPC(answers [][]byte) ([]byte, error) {
	sums := make(map[string]*inferencev2.ModelStatistics)
	for _, answer := range answers {
		all := new(inferencev2.ModelStatisticsResponse)
		if err := proto.Unmarshal(answer, all); err != nil {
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
	for _, m := range sums {
		response.ModelStats = append(response.ModelStats, m)
	}
	slices.SortFunc(response.ModelStats, func(a, b *inferencev2.ModelStatistics) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Version, b.Version))
	})
	return proto.Marshal(response)
}
