package models

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"unicode"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/sample"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// maxEndpointBytes bounds a request through the leader, which must not become the path of bulk traffic.
const maxEndpointBytes = 1 << 20

var (
	// endpointMethods has the HTTP method of each resource that CallEndpoint forwards.
	endpointMethods = map[string]string{
		protocol.PathPredict: http.MethodPost, protocol.PathFeedback: http.MethodPost,
		protocol.PathOpenAPI: http.MethodGet, protocol.PathDocs: http.MethodGet,
	}
	forwardedHeaders = []string{"X-Request-Id", "Traceparent", "Tracestate", "Weir-Key"}
	returnedHeaders  = []string{"Content-Type", "Retry-After", "X-Request-Id", "Weir-Version", "Weir-Digest", "Weir-Checkpoint", "Weir-Prediction"}
)

// CallEndpoint forwards a request to the plain JSON endpoint of a model. It grants the same access that a gateway would
// grant to the caller's token.
func (h Handler) CallEndpoint(ctx context.Context, request *weirv1.CallEndpointRequest) (*weirv1.CallEndpointResponse, error) {
	c := h.newCall(ctx)
	found, err := leader.Query(ctx, c.Term, func(m *state.Machine) (*resolvedModel, error) { return resolveModel(m, request.GetModel()) })
	if err != nil {
		return nil, err
	}
	method := endpointMethods[request.GetResource()]
	if method == "" {
		return nil, status.Errorf(codes.InvalidArgument, "unknown resource %.40q; use predict, feedback, openapi.json or docs", request.GetResource())
	}
	if len(request.GetBody()) > maxEndpointBytes {
		return nil, status.Errorf(codes.OutOfRange, "the request exceeds %d bytes; send fewer records, or send it directly to a gateway", maxEndpointBytes)
	}
	address, err := c.gatewayPath(request.GetModel(), found)
	if err != nil {
		return nil, err
	}
	header := make(http.Header)
	for _, name := range forwardedHeaders {
		if value := request.GetHeaders()[name]; value != "" && !strings.ContainsFunc(value, unicode.IsControl) {
			header.Set(name, value)
		}
	}
	resp, err := c.callGateway(ctx, method, address+"/"+request.GetResource(), header, request.GetBody())
	if err != nil {
		return nil, err
	}
	response := &weirv1.CallEndpointResponse{Status: uint32(resp.code), Body: resp.body, Headers: make(map[string]string)}
	for _, name := range returnedHeaders {
		if value := resp.header.Get(name); value != "" {
			response.Headers[name] = value
		}
	}
	return response, nil
}

// gatewayPath returns the URL path at which a gateway serves a model. name is the name that the caller gave, and found is
// the model that it resolved to.
func (c *call) gatewayPath(name string, found *resolvedModel) (string, error) {
	deployed, shadowed := false, false
	c.View(func(m *state.Machine) { deployed, shadowed = len(stateview.Deployments(m, name)) > 0, m.Shadowed(name) })
	if shadowed { // A coordinator's request sees all teams, so the gateway would pick the other team's deployment.
		return "", status.Errorf(codes.FailedPrecondition, "%s: another team has a deployment with this name; "+
			"use 'weir predict' or a gateway, or deploy the model under another name", found.model)
	}
	if !strings.Contains(name, "@") && !deployed { // Use the latest version, which is served without a deployment.
		name = found.model + "@" + strconv.FormatUint(found.version, 10)
	}
	return sample.ModelPath(name), nil
}
