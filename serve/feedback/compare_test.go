package feedback

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"math"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/traffic"
)

func jsonResponse(body string) Response {
	return Response{Code: 200, JSONBytes: -1, Body: []byte(body)}
}

const (
	digits      = `{"outputs":[{"name":"label","datatype":"BYTES","shape":[2],"data":["7","1"]},{"name":"probabilities","datatype":"FP32","shape":[2,2],"data":[0.5,0.5,0.25,0.75]}]}`
	otherDigits = `{"outputs":[{"name":"probabilities","datatype":"FP32","shape":[2,2],"data":[[0.25,0.75],[0.25,0.75]]},{"name":"label","datatype":"BYTES","shape":[2],"data":["1","1"]}]}`
)

// binaryResponse is otherDigits with binary tensors.
func binaryResponse() Response {
	head := `{"outputs":[{"name":"label","datatype":"BYTES","shape":[2],"parameters":{"binary_data_size":10}},{"name":"probabilities","datatype":"FP32","shape":[2,2],"parameters":{"binary_data_size":16}}]}`
	return Response{Code: 200, JSONBytes: len(head), Body: append([]byte(head), append(rawStrings("1", "1"), rawFloats(0.25, 0.75, 0.25, 0.75)...)...)}
}

func rawStrings(values ...string) (b []byte) {
	for _, text := range values {
		b = append(binary.LittleEndian.AppendUint32(b, uint32(len(text))), text...)
	}
	return b
}

func rawFloats(values ...float32) (b []byte) {
	for _, v := range values {
		b = binary.LittleEndian.AppendUint32(b, math.Float32bits(v))
	}
	return b
}

func grpcResponse(t *testing.T, raw bool) Response {
	t.Helper()
	m := &inferencev2.ModelInferResponse{Outputs: []*inferencev2.ModelInferResponse_InferOutputTensor{
		{Name: "label", Datatype: "BYTES", Shape: []int64{2}}, {Name: "probabilities", Datatype: "FP32", Shape: []int64{2, 2}},
	}}
	if raw {
		m.RawOutputContents = [][]byte{rawStrings("1", "1"), rawFloats(0.25, 0.75, 0.25, 0.75)}
	} else {
		m.Outputs[0].Contents = &inferencev2.InferTensorContents{BytesContents: [][]byte{[]byte("1"), []byte("1")}}
		m.Outputs[1].Contents = &inferencev2.InferTensorContents{Fp32Contents: []float32{0.25, 0.75, 0.25, 0.75}}
	}
	body, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return Response{Code: 200, GRPC: true, Body: body}
}

func gzipped(t *testing.T, r Response) Response {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := w.Write(r.Body); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	r.Body, r.ContentEncoding = b.Bytes(), "gzip"
	return r
}

// The comparison must not depend on the encoding that the client requested.
func TestCompareInEveryEncoding(t *testing.T) {
	want := &weirv1.AnswersCompared{Requests: 1, Records: 2, Classes: 2, Same: 1, Scores: 4, Distance: 0.5, Largest: 0.25}
	for name, shadow := range map[string]Response{
		"JSON": jsonResponse(otherDigits), "binary": binaryResponse(), "packed": gzipped(t, binaryResponse()),
		"gRPC, raw": grpcResponse(t, true), "gRPC": grpcResponse(t, false),
	} {
		control := jsonResponse(digits)
		control.Took, shadow.Took = time.Millisecond, 2*time.Millisecond
		got := compare(&control, &shadow)
		if len(got.ControlTimes) != traffic.TimesIndex(time.Millisecond)+1 || len(got.TreatmentTimes) != traffic.TimesIndex(2*time.Millisecond)+1 {
			t.Errorf("%s: times %v and %v", name, got.ControlTimes, got.TreatmentTimes)
		}
		got.ControlTimes, got.TreatmentTimes = nil, nil
		if !proto.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestCompareV1Responses(t *testing.T) {
	numbers := &weirv1.AnswersCompared{Requests: 1, Records: 2, Scores: 2, Shift: 1, Distance: 1, Largest: 1}
	classes := &weirv1.AnswersCompared{Requests: 1, Records: 1, Classes: 1, Scores: 2, Distance: 1, Largest: 0.5}
	for _, c := range []struct {
		control, shadow string
		want            *weirv1.AnswersCompared
	}{
		{`{"predictions":[1,2]}`, `{"predictions":[1,3]}`, numbers},
		{`{"version":1,"results":[{"value":1},{"value":2}]}`, `{"version":2,"results":[{"value":1},{"value":3}]}`, numbers},
		{
			`{"results":[{"label":"a","probabilities":{"a":0.75,"b":0.25},"explanation":[{"bias":1}]}]}`,
			`{"results":[{"label":"b","probabilities":{"b":0.75,"a":0.25},"explanation":[{"bias":2}]}]}`, classes,
		},
		{`{"outputs":[1,2]}`, `{"outputs":[1,3]}`, numbers},
		{`{"outputs":{"label":["a"],"probabilities":[[0.75,0.25]]}}`, `{"outputs":{"label":["b"],"probabilities":[[0.25,0.75]]}}`, classes},
		{
			`{"predictions":[{"label":"a","probabilities":[0.75,0.25],"contributions":[1],"bias":2}]}`,
			`{"predictions":[{"label":"b","probabilities":[0.25,0.75],"contributions":[3],"bias":4}]}`, classes,
		},
	} {
		control, shadow := jsonResponse(c.control), jsonResponse(c.shadow)
		got := compare(&control, &shadow)
		got.ControlTimes, got.TreatmentTimes = nil, nil
		if !proto.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.control, got, c.want)
		}
	}
}

func TestIncomparableResponses(t *testing.T) {
	good, bad := jsonResponse(digits), jsonResponse(`{"error":"…"}`)
	invalid, broken := bad, bad
	invalid.Code, broken.Code = 400, 500
	short := binaryResponse()
	short.Body = short.Body[:len(short.Body)-20]
	for name, c := range map[string]struct {
		control, shadow Response
		want            *weirv1.AnswersCompared
	}{
		"invalid request":        {invalid, invalid, &weirv1.AnswersCompared{Passed: 1}},
		"only the shadow failed": {good, broken, &weirv1.AnswersCompared{Requests: 1, Failed: 1}},
		"shadow overloaded":      {good, Response{Code: 429}, &weirv1.AnswersCompared{Passed: 1}},
		"no outputs":             {good, bad, &weirv1.AnswersCompared{Passed: 1}},
		"truncated body":         {good, short, &weirv1.AnswersCompared{Passed: 1}},
		"unsupported encoding":   {good, Response{Code: 200, ContentEncoding: "br"}, &weirv1.AnswersCompared{Passed: 1}},
	} {
		if got := compare(&c.control, &c.shadow); !proto.Equal(got, c.want) {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestDifferencesOfAShadow(t *testing.T) {
	dir, store := t.TempDir(), openStore(t)
	rollout := newRollout("")
	rollout.Shadow = true
	g := start(t, dir)
	for range 10 {
		g.addComparison(rollout, compare(&[]Response{jsonResponse(digits)}[0], &[]Response{jsonResponse(otherDigits)}[0]))
	}
	g.stop()
	upload(t, dir, store)
	d, err := NewBoard(store).Differences(t.Context(), rollout, time.Now())
	want := "Both versions served 10 requests. The predicted class matches for 50% of records. Numeric outputs differ by 0.125 on average and by 0.25 at most. The p99 latency is 130µs for the candidate and 130µs for the current version."
	if err != nil || d.Text != want {
		t.Errorf("%s, %v", d.Text, err)
	}
}

func FuzzAnswers(f *testing.F) {
	f.Add([]byte(digits), -1, false)
	b := binaryResponse()
	f.Add(b.Body, b.JSONBytes, false)
	f.Fuzz(func(t *testing.T, body []byte, jsonBytes int, grpc bool) {
		r := Response{Code: 200, Body: body, JSONBytes: jsonBytes, GRPC: grpc}
		all, err := r.tensors()
		if err == nil && len(all) == 0 {
			t.Error("a response without outputs was accepted")
		}
	})
}
