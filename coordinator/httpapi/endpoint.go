package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"google.golang.org/grpc"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/serve/requestid"
)

// endpointRoutes mirror the resources of a model's plain JSON endpoint at the gateways. Their bodies depend on the
// model, so they pass through unchanged.
var endpointRoutes = []struct{ httpMethod, resource, operation, contentType, doc string }{
	{"POST", "predict", "predictRecords", "application/json", "Returns named results for a plain JSON record or a list of them, as a gateway does."},
	{"POST", "feedback", "sendFeedback", "application/json", "Reports the outcomes of earlier predictions, as a gateway does."},
	{"GET", "openapi.json", "endpointDocument", "application/json", "Returns the OpenAPI document of a model's plain JSON endpoint."},
	{"GET", "docs", "endpointPage", "text/html", "Returns the same description as an HTML page."},
}

const endpointPrefix = Prefix + "/endpoints/{model}/"

// pagePolicy keeps a response inert, since it has the console's origin but comes from a node.
const pagePolicy = "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// callEndpoint forwards a request to a resource of a model's endpoint.
func callEndpoint(conn grpc.ClientConnInterface, resource string, w http.ResponseWriter, r *http.Request) {
	id := requestid.OrNew(r.Header.Get(requestid.Header))
	w.Header().Set(requestid.Header, id)
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodyBytes/2))
	if err != nil {
		WriteError(w, http.StatusBadRequest, "invalid_argument", fmt.Sprintf("read the request: %v; send large requests directly to a gateway", err))
		return
	}
	request := &weirv1.CallEndpointRequest{Model: r.PathValue("model"), Resource: resource, Body: body, Headers: map[string]string{requestid.Header: id}}
	for _, name := range []string{"Traceparent", "Tracestate", "Weir-Key"} {
		request.Headers[name] = strings.ToValidUTF8(r.Header.Get(name), "\uFFFD")
	}
	ctx, cancel := context.WithTimeout(asCaller(r), leaderTimeout)
	defer cancel()
	response, err := weirv1.NewControlClient(conn).CallEndpoint(ctx, request)
	if err != nil {
		writeStatus(w, err)
		return
	}
	for name, value := range response.GetHeaders() {
		w.Header().Set(name, value)
	}
	w.Header().Set("Content-Security-Policy", pagePolicy)
	w.WriteHeader(int(response.GetStatus()))
	_, _ = w.Write(response.GetBody()) // fails only if the client disconnected
}

// describeEndpoints adds endpointRoutes to the paths of the OpenAPI document.
func describeEndpoints(paths, model object) {
	for _, r := range endpointRoutes {
		operation := object{
			"operationId": r.operation, "summary": r.doc, "parameters": []any{model},
			"responses": object{"200": object{"description": "The gateway's response.", "content": object{r.contentType: object{}}}},
		}
		if r.httpMethod == http.MethodPost {
			operation["requestBody"] = object{
				"required": true, "description": "At most 1 MiB. The model's openapi.json has the schema.", "content": object{"application/json": object{}},
			}
		}
		paths[endpointPrefix+r.resource] = object{strings.ToLower(r.httpMethod): operation}
	}
}
