package gateway_test

import (
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func (c *cluster) dialGRPC() *grpc.ClientConn {
	c.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+c.address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { conn.Close() })
	return conn
}

func TestMissingModelIsNotReadyOverBothProtocols(t *testing.T) {
	c := start(t)
	client := inferencev2.NewGRPCInferenceServiceClient(c.dialGRPC())
	expectNotReady := func(name, version string, httpCode int) {
		t.Helper()
		if code, _, body := c.send("GET", "/v2/models/"+name+"/versions/"+version+"/ready", ""); code != httpCode {
			t.Errorf("%s@%s over HTTP: %d %s", name, version, code, body)
		}
		response, err := client.ModelReady(t.Context(), &inferencev2.ModelReadyRequest{Name: name, Version: version})
		if err != nil || response.GetReady() {
			t.Errorf("%s@%s over gRPC: %v, %v", name, version, response, err)
		}
	}
	expectNotReady("digits", "3", http.StatusServiceUnavailable) // The gateway has no routes yet.
	c.process(echo)
	c.deploy("digits", 3, 1)
	c.publish()
	c.await("/v2/models/digits/infer", "digits infer 3 ")
	expectNotReady("unknown", "1", http.StatusNotFound)
	expectNotReady("digits", "9", http.StatusNotFound)
}

func TestModelControlIsNeitherAnnouncedNorServed(t *testing.T) {
	c := start(t)
	c.process(echo)
	c.deploy("digits", 3, 1)
	c.publish()
	c.await("/v2/models/digits/infer", "digits infer 3 ")
	conn := c.dialGRPC()
	metadata, err := inferencev2.NewGRPCInferenceServiceClient(conn).ServerMetadata(t.Context(), &inferencev2.ServerMetadataRequest{})
	if err != nil || slices.Contains(metadata.GetExtensions(), "model_repository") {
		t.Errorf("server metadata: %v, %v", metadata, err)
	}
	for action, method := range map[string]string{"load": "RepositoryModelLoad", "unload": "RepositoryModelUnload"} {
		code, _, body := c.send("POST", "/v2/repository/models/digits/"+action, "")
		if code != http.StatusNotImplemented || !strings.Contains(body, "weir deploy") {
			t.Errorf("%s over HTTP: %d %s", action, code, body)
		}
		empty := new(inferencev2.ServerLiveRequest)
		err := conn.Invoke(t.Context(), "/inference.GRPCInferenceService/"+method, empty, empty)
		if status.Code(err) != codes.Unimplemented || !strings.Contains(err.Error(), "weir deploy") {
			t.Errorf("%s over gRPC: %v", action, err)
		}
	}
}

// The gateway admits a request before it has a routing table, and the table that then arrives requires tokens.
func TestRequestBeforeTheFirstTableIsNotServedWithoutAToken(t *testing.T) {
	c := start(t)
	c.process(echo)
	c.deploy("digits", 3, 1)
	c.routes.Doors = &weirv1.Doors{Closed: true}
	// The gateway sends "100 Continue" after it has admitted the request.
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{Got100Continue: c.publish})
	request, err := http.NewRequestWithContext(ctx, "POST", "http://"+c.address+"/v2/models/digits/infer", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Expect", "100-continue")
	transport := &http.Transport{ExpectContinueTimeout: testTimeout, DisableKeepAlives: true}
	response, err := transport.RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("got %s, want 503", response.Status)
	}
}
