// Package mux forwards prediction requests from gateways to serving processes, as frames with coalesced writes.
//
// It does not parse request bodies. Each request specifies its model version, which the process loads on demand, so the
// coordinators are never on the request path (X2). Start with NewClient and NewServer.
package mux

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/weir-ml/weir/inference/protocol"
)

// Handler responds to requests. The context is canceled when the client times out or disconnects.
type Handler interface {
	Answer(ctx context.Context, r *protocol.Request) *protocol.Answer
}

// ErrorMessage returns the message in the body of an error response, or else the name of its status code.
func ErrorMessage(a *protocol.Answer) string {
	var body struct{ Error string }
	if json.Unmarshal(a.Body, &body) != nil || body.Error == "" {
		return http.StatusText(a.Code)
	}
	return body.Error
}
