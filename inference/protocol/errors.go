package protocol

import (
	"encoding/json"
	"fmt"
	"strings"
)

// HTTP status codes. They are repeated here because this package must not import net/http.
const (
	codeOK               = 200
	codeBadRequest       = 400
	codeNotFound         = 404
	codeMethodNotAllowed = 405
	codeTooLarge         = 413
	codeUnsupported      = 415
	codeTooManyRequests  = 429
	codeNotImplemented   = 501

	// CodeClientGone is the status recorded for a request whose client disconnected before the response.
	CodeClientGone = 499
)

// StatusError is an error that is returned to the client.
type StatusError struct {
	// Code is an HTTP status. Other protocols translate it.
	Code    int
	Message string
	// problem is the message without the location of the invalid value, if the message includes a location.
	problem string
}

func (e *StatusError) Error() string { return e.Message }

// maxErrorBytes bounds an error message, which may quote a long request.
const maxErrorBytes = 1 << 10

// Errorf returns a StatusError with a formatted message, truncated if necessary.
func Errorf(code int, format string, args ...any) *StatusError {
	const ellipsis = "…"
	message := fmt.Sprintf(format, args...)
	if len(message) > maxErrorBytes {
		message = strings.ToValidUTF8(message[:maxErrorBytes-len(ellipsis)], "") + ellipsis
	}
	return &StatusError{Code: code, Message: message}
}

// ErrOverloaded rejects a prediction request for which a serving process has no capacity.
var ErrOverloaded = Errorf(codeTooManyRequests, "the serving process is overloaded; retry shortly, or add replicas")

// NoEndpoint returns the error for an unknown path. The message suggests the common endpoints.
func NoEndpoint(path string) *StatusError {
	return Errorf(codeNotFound, "no endpoint at %s; "+
		"use POST /v2/models/NAME/predict, /v2/models/NAME/infer or /v1/models/NAME:predict for predictions, and GET /v1/models to list models", path)
}

// valueErrorf returns the error for an invalid value at a location.
func valueErrorf(problem string, location string, args ...any) *StatusError {
	err := Errorf(codeBadRequest, "%s: %s", fmt.Sprintf(location, args...), problem)
	err.problem = problem
	return err
}

// Response returns the error as a JSON response. For gRPC, package front converts that to a status.
func (e *StatusError) Response() *Answer {
	body, err := json.Marshal(map[string]string{"error": e.Message})
	if err != nil {
		panic(err) // a string always marshals
	}
	return &Answer{Code: e.Code, Header: Header{ContentType: contentJSON, JSONBytes: -1}, Body: body}
}

// Content types.
const (
	contentJSON   = "application/json"
	contentBinary = "application/octet-stream" // JSON followed by binary tensors
	contentGRPC   = "application/grpc"
)
