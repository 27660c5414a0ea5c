package protocol

import (
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Transport is the protocol over which a request arrived. It determines the format of the body.
type Transport uint8

const (
	// HTTP bodies are passed on as received, and may be compressed.
	HTTP Transport = iota
	// GRPC bodies are Open Inference Protocol messages without the gRPC framing.
	GRPC
	// Lookup bodies are requests for embedding rows. Only other serving processes send them; see package shard.
	Lookup
)

// Request is a prediction or metadata request, independent of the connection on which it arrived.
type Request struct {
	// Deployment is the model name that the client used. Version is the version that must serve the request.
	Deployment string
	Version    *weirv1.ServedVersion
	// Named is the version as the client specified it: a number, "sha256-…", an alias, or empty for the default. If
	// Version is set, Named has already been resolved.
	Named    string
	Protocol Transport
	// Method is the HTTP method. Path is one of the Path constants, or a gRPC method name such as ModelInfer. Without a
	// Deployment, Path is the part of the URL path after /v2/, such as "health/ready".
	Method, Path string
	// Key is the client's optional routing key, such as a user id. See package traffic.
	Key string
	// RequestID identifies the request in responses, logs and spans. It is unrelated to the id in the body, to which
	// feedback refers.
	RequestID string
	Trace     TraceContext
	Header    Header
	// Body is valid only until the handler returns.
	Body []byte
	// Prediction is the feedback token during a rollout. The process includes it in the response and the request log.
	Prediction string
	// Keep asks the process to add the request and its prediction to the request log.
	Keep bool
	// KeepColumns lists, one per line, the columns that the request log stores besides the model's inputs.
	KeepColumns string
	// ReturnRecords asks the process to set Answer.Records.
	ReturnRecords bool
	// Track asks the process to store the predictions for later feedback, if the request has an ID.
	Track bool
	// Shadow marks a copy for a shadow rollout. No client waits for it, and it is shed first under load.
	Shadow bool
	// Visitor is the authenticated client. It is nil for a client with access to all teams, such as a gateway.
	Visitor *Visitor
}

// TraceContext holds the headers traceparent and tracestate of W3C Trace Context. They identify the span that caused
// the request, and may be invalid.
type TraceContext struct{ Parent, State string }

// Values of Request.Path: the part of the URL path after the model's name and version. The paths of the V1 protocol start
// with a colon.
const (
	PathMetadata = ""
	PathInfer    = "infer"
	PathReady    = "ready"
	PathConfig   = "config"
	PathStats    = "stats"

	// These are the plain JSON endpoint, its OpenAPI document, and the same as an HTML page.
	PathPredict = "predict"
	PathOpenAPI = "openapi.json"
	PathDocs    = "docs"

	PathStatusV1   = ":"         // GET /v1/models/NAME
	PathMetadataV1 = ":metadata" // GET /v1/models/NAME/metadata
	PathPredictV1  = ":predict"  // POST /v1/models/NAME:predict
	PathClassifyV1 = ":classify"
	PathRegressV1  = ":regress"

	// PathFeedback receives feedback on predictions. Gateways handle it.
	PathFeedback = "feedback"
)

// Place reconstructs the request's URL path, for error messages.
func (r *Request) Place() string {
	switch {
	case r.Deployment == "" && r.Path == ":models":
		return "/v1/models"
	case r.Deployment == "":
		return strings.TrimSuffix("/v2/"+r.Path, "/")
	case r.Path == PathMetadataV1:
		return "/v1/models/" + r.Deployment + "/metadata"
	case strings.HasPrefix(r.Path, ":"):
		return "/v1/models/" + r.Deployment + strings.TrimSuffix(r.Path, PathStatusV1)
	}
	return strings.TrimSuffix("/v2/models/"+r.Deployment+"/"+r.Path, "/")
}

// CheckPlace returns an error response if the HTTP path or method of a model request is invalid, and nil otherwise.
func (r *Request) CheckPlace() *Answer {
	if r.Protocol == GRPC {
		return nil
	}
	switch r.Path {
	case PathMetadata, PathReady, PathConfig, PathStats, PathOpenAPI, PathDocs, PathStatusV1, PathMetadataV1:
		return r.CheckMethod(methodGet)
	case PathInfer, PathPredict, PathPredictV1, PathClassifyV1, PathRegressV1, PathFeedback:
		return r.CheckMethod(methodPost)
	}
	return NoEndpoint(r.Place()).Response()
}

// IsPrediction reports whether the request must be handled with Model.Decode and Model.Encode.
func (r *Request) IsPrediction() bool {
	switch r.Path {
	case PathInfer, PathPredict, PathPredictV1, PathClassifyV1, PathRegressV1:
		return r.Protocol == HTTP
	}
	return r.Protocol == GRPC && r.Path == "ModelInfer"
}

// Header holds the HTTP headers that affect how a body is decoded or encoded.
type Header struct {
	ContentType     string
	ContentEncoding string
	AcceptEncoding  string // requests only
	// JSONBytes is the length of the JSON that precedes binary tensors, or -1 if the whole body is JSON.
	JSONBytes int
}

// Answer is the response to a Request.
type Answer struct {
	// Code is an HTTP status, also for gRPC. For 4xx and 5xx the body is {"error": "…"}.
	Code   int
	Header Header
	// Body must not be modified after the handler returns.
	Body []byte
	// Records has the request log's rows, as an encoded weirv1.LoggedRecords. It is for the gateway, not for the client.
	Records []byte
	// Allow is the Allow header of a 405 response.
	Allow string
	// Untouched is set if the process rejected the request without handling it, so that another process can be tried.
	Untouched bool
	// RetryAfter is the Retry-After header in seconds, or 0 for none.
	RetryAfter int
	// Working and Waiting are the numbers of running and queued requests in the process. Gateways balance load by them.
	Working, Waiting uint32
	// Took is the request's share of its batch's computation time. It excludes queuing.
	Took time.Duration
}
