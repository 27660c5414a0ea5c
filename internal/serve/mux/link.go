// Package mux forwards prediction requests from gateways to serving processes, as frames with coalesced writes.
//
// It does not look into requests. A gateway says which version shall answer; the process loads it if it has to, so no decision of
// the coordinators lies on the way to an answer.
package mux

import (
	"context"

	"github.com/weir-ml/weir/serve/protocol"
)

// What a frame holds. Package protocol says what it means.
type (
	Protocol = protocol.Transport
	Request  = protocol.Request
	Header   = protocol.Header
	Answer   = protocol.Answer
)

const (
	HTTP = protocol.HTTP
	GRPC = protocol.GRPC
)

// Handler answers requests. The context ends with the caller's patience, or when the caller has gone.
type Handler interface {
	Answer(ctx context.Context, r *Request) *Answer
}
