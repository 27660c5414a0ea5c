package serve_test

import (
	"math"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
	"github.com/weir-ml/weir/serve"
)

func (r *replica) dial() inferencev2.GRPCInferenceServiceClient {
	r.t.Helper()
	conn, err := grpc.NewClient(r.address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() {
		if err := conn.Close(); err != nil {
			r.t.Error(err)
		}
	})
	return inferencev2.NewGRPCInferenceServiceClient(conn)
}

// inferRequest returns a request for one record with typed contents.
func inferRequest() *inferencev2.ModelInferRequest {
	return &inferencev2.ModelInferRequest{
		ModelName: "shapes", Id: "a-1",
		Inputs: []*inferencev2.ModelInferRequest_InferInputTensor{{
			Name: "features", Datatype: "FP32", Shape: []int64{1, 2},
			Contents: &inferencev2.InferTensorContents{Fp32Contents: []float32{3, 1}},
		}},
	}
}

func TestGRPCResponseMatchesRequestEncoding(t *testing.T) {
	r := start(t, serve.Config{})
	client := r.dial()
	r.deploy(7)
	outputs := func() []*inferencev2.ModelInferResponse_InferOutputTensor {
		return []*inferencev2.ModelInferResponse_InferOutputTensor{
			{Name: "label", Datatype: "BYTES", Shape: []int64{1}}, {Name: "probabilities", Datatype: "FP32", Shape: []int64{1, 2}},
		}
	}
	typed := &inferencev2.ModelInferResponse{ModelName: "shapes", ModelVersion: "7", Id: "a-1", Outputs: outputs()}
	typed.Outputs[0].Contents = &inferencev2.InferTensorContents{BytesContents: [][]byte{[]byte("v7")}}
	typed.Outputs[1].Contents = &inferencev2.InferTensorContents{Fp32Contents: []float32{0.006692851, 0.9933072}}
	got, err := client.ModelInfer(t.Context(), inferRequest())
	if err != nil || !proto.Equal(got, typed) {
		t.Errorf("typed contents: got %v, %v; want %v", got, err, typed)
	}

	raw := &inferencev2.ModelInferResponse{
		ModelName: "shapes", ModelVersion: "7", Id: "a-1", Outputs: outputs(),
		RawOutputContents: [][]byte{[]byte("\x02\x00\x00\x00v7"), []byte("\xb4O\xdb;aI~?")},
	}
	request := inferRequest()
	request.Inputs[0].Contents = nil
	request.RawInputContents = [][]byte{[]byte("\x00\x00@@\x00\x00\x80?")}
	got, err = client.ModelInfer(t.Context(), request)
	if err != nil || !proto.Equal(got, raw) {
		t.Errorf("raw contents: got %v, %v; want %v", got, err, raw)
	}
}

func TestGRPCMetadata(t *testing.T) {
	r := start(t, serve.Config{})
	client := r.dial()
	live, err := client.ServerLive(t.Context(), &inferencev2.ServerLiveRequest{})
	if err != nil || !live.Live {
		t.Errorf("ServerLive: %v, %v", live, err)
	}
	for _, deployed := range []bool{false, true} {
		if deployed {
			r.deploy(7)
		}
		server, err := client.ServerReady(t.Context(), &inferencev2.ServerReadyRequest{})
		if err != nil || server.Ready != deployed {
			t.Errorf("deployed %v: ServerReady: %v, %v", deployed, server, err)
		}
		model, err := client.ModelReady(t.Context(), &inferencev2.ModelReadyRequest{Name: "shapes", Version: "7"})
		if err != nil || model.Ready != deployed {
			t.Errorf("deployed %v: ModelReady: %v, %v", deployed, model, err)
		}
	}
	server, err := client.ServerMetadata(t.Context(), &inferencev2.ServerMetadataRequest{})
	if err != nil || server.Name != "weir" || server.Version != "v1.2.3" {
		t.Errorf("ServerMetadata: %v, %v", server, err)
	}
	model, err := client.ModelMetadata(t.Context(), &inferencev2.ModelMetadataRequest{Name: "shapes"})
	want := &inferencev2.ModelMetadataResponse{
		Name: "shapes", Versions: []string{"7"}, Platform: "weir",
		Inputs: []*inferencev2.ModelMetadataResponse_TensorMetadata{{Name: "features", Datatype: "FP32", Shape: []int64{-1, 2}}},
		Outputs: []*inferencev2.ModelMetadataResponse_TensorMetadata{
			{Name: "label", Datatype: "BYTES", Shape: []int64{-1}}, {Name: "probabilities", Datatype: "FP32", Shape: []int64{-1, 2}},
		},
	}
	if err != nil || !proto.Equal(model, want) {
		t.Errorf("ModelMetadata: got %v, %v; want %v", model, err, want)
	}
}

func TestGRPCErrorCodes(t *testing.T) {
	r := start(t, serve.Config{MaxBodyBytes: 1000})
	client := r.dial()
	if _, err := client.ModelInfer(t.Context(), inferRequest()); status.Code(err) != codes.Unavailable {
		t.Errorf("without a model: %v", err)
	}
	r.deploy(7)
	for name, c := range map[string]struct {
		mutate func(*inferencev2.ModelInferRequest)
		want   codes.Code
	}{
		"an unknown model":   {func(r *inferencev2.ModelInferRequest) { r.ModelName = "digits" }, codes.NotFound},
		"an unknown version": {func(r *inferencev2.ModelInferRequest) { r.ModelVersion = "8" }, codes.NotFound},
		"no input":           {func(r *inferencev2.ModelInferRequest) { r.Inputs = nil }, codes.InvalidArgument},
		"a wrong shape":      {func(r *inferencev2.ModelInferRequest) { r.Inputs[0].Shape[0] = 2 }, codes.InvalidArgument},
		"values in two forms": {func(r *inferencev2.ModelInferRequest) {
			r.RawInputContents = [][]byte{make([]byte, 8)}
		}, codes.InvalidArgument},
		"a value that is not a number": {func(r *inferencev2.ModelInferRequest) {
			r.Inputs[0].Contents.Fp32Contents[0] = float32(math.NaN())
		}, codes.InvalidArgument},
		"an unknown output": {func(r *inferencev2.ModelInferRequest) {
			r.Outputs = []*inferencev2.ModelInferRequest_InferRequestedOutputTensor{{Name: "score"}}
		}, codes.InvalidArgument},
		"a request that is too large": {func(r *inferencev2.ModelInferRequest) {
			r.RawInputContents = [][]byte{make([]byte, 1001)}
		}, codes.ResourceExhausted},
	} {
		request := inferRequest()
		c.mutate(request)
		if _, err := client.ModelInfer(t.Context(), request); status.Code(err) != c.want {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}
