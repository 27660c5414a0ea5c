package protocol

import (
	"net/http"

	"google.golang.org/grpc/codes"
)

// grpcCodes maps HTTP statuses to gRPC codes.
var grpcCodes = map[int]codes.Code{
	http.StatusOK:                    codes.OK,
	http.StatusBadRequest:            codes.InvalidArgument,
	http.StatusUnauthorized:          codes.Unauthenticated,
	http.StatusForbidden:             codes.PermissionDenied,
	http.StatusNotFound:              codes.NotFound,
	http.StatusConflict:              codes.FailedPrecondition,
	http.StatusPreconditionFailed:    codes.FailedPrecondition,
	http.StatusRequestEntityTooLarge: codes.ResourceExhausted,
	http.StatusTooManyRequests:       codes.ResourceExhausted,
	http.StatusRequestTimeout:        codes.DeadlineExceeded,
	http.StatusGatewayTimeout:        codes.DeadlineExceeded,
	http.StatusServiceUnavailable:    codes.Unavailable,
	http.StatusNotImplemented:        codes.Unimplemented,
	http.StatusMethodNotAllowed:      codes.Unimplemented,
}

// GRPCCode returns an HTTP status as a gRPC client receives it.
func GRPCCode(status int) codes.Code {
	if code, known := grpcCodes[status]; known {
		return code
	}
	return codes.Internal
}
