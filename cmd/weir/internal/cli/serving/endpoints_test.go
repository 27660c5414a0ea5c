package serving

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func TestHedgedGetSkipsFailedReplicas(t *testing.T) {
	replica := func(handler http.HandlerFunc) string {
		server := httptest.NewServer(handler)
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}
	healthy := replica(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.URL.Path) })
	hanging := replica(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	loading := replica(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "not ready", http.StatusServiceUnavailable)
	})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closedPort := listener.Addr().String()
	listener.Close()
	for _, addresses := range [][]string{{healthy, hanging}, {hanging, healthy}, {closedPort, healthy}, {hanging, loading, closedPort, healthy}} {
		address, content, err := new(httpClient).hedgedGet(t.Context(), addresses, "/v2/models/m")
		if err != nil || address != healthy || string(content) != "/v2/models/m" {
			t.Errorf("%v: got address %s, body %q, %v", addresses, address, content, err)
		}
	}
	if _, _, err := new(httpClient).hedgedGet(t.Context(), []string{closedPort, loading}, "/"); err == nil || !strings.Contains(err.Error(), "not ready") {
		t.Errorf("all replicas failing: got %v", err)
	}
	if _, _, err := new(httpClient).hedgedGet(t.Context(), nil, "/"); err == nil {
		t.Error("got no error without addresses")
	}
}

// loadingDeployment is a cluster whose only deployment is loading a version, and serves the given one meanwhile.
type loadingDeployment struct {
	weirv1.ControlClient
	serving uint64
}

func (c loadingDeployment) ListDeployments(context.Context, *weirv1.ListDeploymentsRequest, ...grpc.CallOption) (*weirv1.ListDeploymentsResponse, error) {
	return &weirv1.ListDeploymentsResponse{Deployments: []*weirv1.Deployment{{Version: c.serving, Next: new(weirv1.Exchange)}}}, nil
}

func (loadingDeployment) ListNodes(context.Context, *weirv1.ListNodesRequest, ...grpc.CallOption) (*weirv1.ListNodesResponse, error) {
	return new(weirv1.ListNodesResponse), nil
}

func TestFirstVersionIsReportedAsLoading(t *testing.T) {
	if _, err := findEndpoints(t.Context(), loadingDeployment{}, "m"); err == nil || !strings.Contains(err.Error(), "still loading") {
		t.Errorf("first version: error %v", err)
	}
	if _, err := findEndpoints(t.Context(), loadingDeployment{serving: 1}, "m"); err != nil {
		t.Errorf("second version: error %v", err)
	}
}
