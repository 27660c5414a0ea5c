package control

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// OldReleaseError refuses a peer of a release that cannot run in one cluster with this release.
type OldReleaseError struct {
	// Peer names the process, such as "node n1".
	Peer string
}

func (e *OldReleaseError) Error() string {
	return e.Peer + ": runs a release before 1.3.0, which cannot be upgraded while it runs; " +
		"stop all processes of that release, install the new one, and start them again"
}

// GRPCStatus returns the error with the code FailedPrecondition.
func (e *OldReleaseError) GRPCStatus() *status.Status {
	return status.New(codes.FailedPrecondition, e.Error())
}
