package control

import (
	"context"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Examine runs machine diagnostics on the coordinator at address, which need not be the leader.
func (c *Client) Examine(ctx context.Context, address string, request *weirv1.Examination) (*weirv1.ExaminationAnswer, error) {
	conn, err := c.conn(address)
	if err != nil {
		return nil, err
	}
	return weirv1.NewMachineServiceClient(conn).Examine(ctx, request)
}
