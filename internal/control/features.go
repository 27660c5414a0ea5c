package control

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// FormatService returns the health service name under which a coordinator advertises support for a log format. Releases
// that support only the first format do not serve the name, so they can be queried without a new RPC.
func FormatService(format uint32) string { return fmt.Sprintf("weir.format.%d", format) }

// SecretService returns the health service name under which a coordinator reports that it has completed a step of a
// cluster secret rotation. authority is the digest of the new CA.
func SecretService(authority string, step uint32) string {
	return fmt.Sprintf("weir.secret.%s.%d", authority, step)
}

// SupportsFormat reports whether the coordinator at address, which need not be the leader, supports a log format.
func (c *Client) KnowsFormat(ctx context.Context, address string, format uint32) (bool, error) {
	return c.Serves(ctx, address, FormatService(format))
}

// Serves reports whether the coordinator at address reports SERVING for a health service name.
func (c *Client) Serves(ctx context.Context, address, service string) (bool, error) {
	conn, err := c.conn(address)
	if err != nil {
		return false, err
	}
	response, err := healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{Service: service})
	if status.Code(err) == codes.NotFound {
		return false, nil
	}
	return response.GetStatus() == healthv1.HealthCheckResponse_SERVING, err
}
