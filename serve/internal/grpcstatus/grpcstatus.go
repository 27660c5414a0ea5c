// Package grpcstatus translates the HTTP status of a response for gRPC clients.
package grpcstatus

import (
	"net/http"

	"google.golang.org/grpc/codes"
)

// byStatus maps HTTP statuses to gRPC codes.
var byStatus = map[int]codes.Code{
	http.StatusOK:                    codes.OK,
	http.StatusBadRequest:            codes.InvalidArgument,
	http.StatusUnauthorized:          codes.Unauthenticated,
	http.StatusForbidden:             codes.PermissionDenied,
	http.StatusNotFound:              codes.NotFound,
	http.StatusConflict:              codes.FailedPrecondition,
	http.StatusPreconditionFailed:    codes.FailedPrecondition,
	http.StatusRequestEntityTooLarge: codes.ResourceExhausted,
	http.StatusTooManyRequests:       codes.ResourceExhausted,
	http.StatusInsufficientStorage:   codes.ResourceExhausted,
	http.StatusRequestTimeout:        codes.DeadlineExceeded,
	http.StatusGatewayTimeout:        codes.DeadlineExceeded,
	http.StatusServiceUnavailable:    codes.Unavailable,
	http.StatusNotImplemented:        codes.Unimplemented,
	http.StatusMethodNotAllowed:      codes.Unimplemented,
}

// Of converts an HTTP status to the code that a gRPC client receives.
func Of(status int) codes.Code {
	if code, known := byStatus[status]; known {
		return code
	}
	return codes.Internal
}
