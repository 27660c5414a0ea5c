package apijson_test

import (
	"encoding/json"
	"math"
	"strings"
	"testing"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/apijson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestRoundTrip(t *testing.T) {
	run := &weirv1.Run{
		Id: "a", Number: 1 << 60, State: weirv1.RunState_RUN_STATE_FAILED, SubmittedAt: timestamppb.New(time.Unix(1e9, 5)),
		Inputs: map[string]string{"rate": "0.10", "name": `"x"`},
		Steps: []*weirv1.Step{{
			Name: "train", Config: `{"epochs":5}`, Tasks: []*weirv1.Task{{Role: weirv1.Role_ROLE_PS, Exit: &weirv1.Exit{Code: -1, CpuSeconds: math.Inf(1)}}},
		}},
	}
	content, err := json.Marshal(apijson.Value(run))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"state":"failed"`, `"number":1152921504606846976`, `"config":{"epochs":5}`, `"rate":0.10`} {
		if !strings.Contains(string(content), want) {
			t.Errorf("%s lacks %s", content, want)
		}
	}
	decoded := new(weirv1.Run)
	if err := apijson.Read(content, decoded); err != nil {
		t.Fatal(err)
	}
	if !proto.Equal(run, decoded) {
		t.Errorf("wrote %v\nread  %v", run, decoded)
	}
}

func TestListsOfJSON(t *testing.T) {
	request := &weirv1.DeployRequest{Deployments: []string{`{"model":"a@1"}`, `{"model":"b@2","traffic":0.1}`}}
	content, err := json.Marshal(apijson.Value(request))
	if want := `"deployments":[{"model":"a@1"},{"model":"b@2","traffic":0.1}]`; err != nil || !strings.Contains(string(content), want) {
		t.Errorf("%s lacks %s (%v)", content, want, err)
	}
	decoded := new(weirv1.DeployRequest)
	if err := apijson.Read(content, decoded); err != nil || !proto.Equal(request, decoded) {
		t.Errorf("round trip returned %v (%v)", decoded, err)
	}
}

func TestNumberOrRange(t *testing.T) {
	for content, want := range map[string]string{`{"replicas": 2}`: "2", `{"replicas": "0..8"}`: `"0..8"`} {
		request := new(weirv1.ChangeDeploymentRequest)
		if err := apijson.Read([]byte(content), request); err != nil || request.Replicas != want {
			t.Errorf("%s has %s (%v), want %s", content, request.Replicas, err, want)
		}
	}
}

func TestReadErrorsNameTheField(t *testing.T) {
	for _, c := range []struct{ content, want string }{
		{`{"specc": "x"}`, "unknown field specc (available: request_id, spec_name, spec, inputs"},
		{`{"spec": 5}`, "spec must be a string, got 5"},
		{`{"files": [{}, {"bytes": -1}]}`, "files[1].bytes must be an integer within its range, got -1"},
		{`{"faults": [{"role": "boss"}]}`, `faults[0].role must be one of the allowed values, got "boss"`},
		{`[]`, "not a JSON object"},
		{`{} {}`, "more than one"},
	} {
		if err := apijson.Read([]byte(c.content), new(weirv1.SubmitRunRequest)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.content, err, c.want)
		}
	}
}

func TestRequestsTakeBytesInBase64(t *testing.T) {
	request := new(weirv1.SetSecretRequest)
	if err := apijson.Read([]byte(`{"value": "aHVudGVyMg=="}`), request); err != nil || string(request.Value) != "hunter2" {
		t.Errorf("got %q, %v", request.Value, err)
	}
	if err := apijson.Read([]byte(`{"value": "hunter2!"}`), request); err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("a value that is not base64 must be rejected without being repeated: %v", err)
	}
}

func TestReadText(t *testing.T) {
	request := new(weirv1.ReadLogsRequest)
	for name, text := range map[string]string{"run": "7", "tail": "10", "follow": ""} {
		if err := apijson.ReadText(text, request, name); err != nil {
			t.Fatal(err)
		}
	}
	if want := (&weirv1.ReadLogsRequest{Run: "7", Tail: 10, Follow: true}); !proto.Equal(request, want) {
		t.Errorf("got %v", request)
	}
	if err := apijson.ReadText("many", request, "tail"); err == nil {
		t.Error("ReadText accepted a word for a numeric field")
	}
}

func FuzzRead(f *testing.F) {
	f.Add(`{"run": {"steps": [{"outputs": {"a": 1}}]}, "progress": [{"contributions": {"1": 2}}]}`)
	f.Fuzz(func(t *testing.T, content string) {
		read := new(weirv1.GetRunResponse)
		if apijson.Read([]byte(content), read) != nil {
			return
		}
		encoded, err := json.Marshal(apijson.Value(read))
		if err != nil {
			t.Fatal(err)
		}
		decoded := new(weirv1.GetRunResponse)
		if err := apijson.Read(encoded, decoded); err != nil || !proto.Equal(read, decoded) {
			t.Errorf("%s became %s (%v)", content, encoded, err)
		}
	})
}
