package protocol

import (
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/serve/auth"
)

// Transport says how a request came, and so what its body is.
type Transport uint8

const (
	// HTTP bodies are as they came, compressed or not.
	HTTP Transport = iota
	// GRPC bodies are messages of the Open Inference Protocol, without their framing.
	GRPC
)

// Request asks one version of a model, or about it.
type Request struct {
	// Deployment is the name by which the caller knows the model, and Version what answers.
	Deployment string
	Version    *weirv1.ServedVersion
	// Named is the version that the caller names: its number, "sha256-…", or an alias. Empty stands for whichever answers. Who sets
	// Version has looked it up.
	Named    string
	Protocol Transport
	// Method is that of HTTP. Path is one of the constants Path…; with gRPC it is the name of the method, such as ModelInfer. Without a
	// Deployment it is what follows /v2/, such as "health/ready".
	Method, Path string
	// Key names what the request is about, such as a user, if the caller says so: see package traffic.
	Key    string
	Header Header
	// Body belongs to the request until it is answered, and not longer.
	Body []byte
	// Prediction names the answer of a trial, so that the process can keep it beside what it logs.
	Prediction string
	// Keep tells the process to log the request and its answer.
	Keep bool
	// Shadow marks a copy: nobody waits for its answer, and it is the first to be refused.
	Shadow bool
	// Visitor is who asks; nil for somebody who sees everything, as gateways do.
	Visitor *auth.Visitor
}

// What follows the name and version of the model in the path of a request. That of /v1/models/NAME begins with a colon.
const (
	PathMetadata = ""
	PathInfer    = "infer"
	PathReady    = "ready"
	PathConfig   = "config"
	PathStats    = "stats"

	PathStatusV1   = ":"         // GET /v1/models/NAME
	PathMetadataV1 = ":metadata" // GET /v1/models/NAME/metadata
	PathPredictV1  = ":predict"  // POST /v1/models/NAME:predict
	PathClassifyV1 = ":classify"
	PathRegressV1  = ":regress"

	// PathFeedback tells what became of predictions. Gateways answer it.
	PathFeedback = "feedback"
)

// Place is the address that the request came to, by HTTP.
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

// CheckPlace returns an answer to a request about a model whose path or method of HTTP is wrong, else nil.
func (r *Request) CheckPlace() *Answer {
	if r.Protocol == GRPC {
		return nil
	}
	switch r.Path {
	case PathMetadata, PathReady, PathConfig, PathStats, PathStatusV1, PathMetadataV1:
		return r.CheckMethod(methodGet)
	case PathInfer, PathPredictV1, PathClassifyV1, PathRegressV1, PathFeedback:
		return r.CheckMethod(methodPost)
	}
	return RefusePlace(r.Place()).Answer()
}

// IsPrediction reports whether the request is to be answered by Model.Decode and Model.Encode.
func (r *Request) IsPrediction() bool {
	switch r.Path {
	case PathInfer, PathPredictV1, PathClassifyV1, PathRegressV1:
		return r.Protocol == HTTP
	}
	return r.Protocol == GRPC && r.Path == "ModelInfer"
}

// Header has the few fields of HTTP that matter for a request or an answer.
type Header struct {
	ContentType     string
	ContentEncoding string
	AcceptEncoding  string // of requests
	// JSONBytes is where the JSON ends and binary tensors begin; -1 if all of the body is JSON.
	JSONBytes int
}

// Answer is what a process says.
type Answer struct {
	// Code is that of HTTP, also for gRPC. With 4xx and 5xx the body is {"error": "…"}.
	Code   int
	Header Header
	// Body must not change after the answer is given.
	Body []byte
	// Allow is the method that a path takes, with code 405.
	Allow string
	// Untouched says that the process has not begun with the request, so that another one may be asked.
	Untouched bool
	// RetryAfter is in seconds; 0 for none.
	RetryAfter int
	// Working and Waiting are how many requests the process has, as it answers this one.
	Working, Waiting uint32
	// Took is how long the process has computed for it and for those that it predicted with it, without the time that it waited.
	Took time.Duration
}
