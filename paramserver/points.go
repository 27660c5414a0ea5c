package paramserver

import (
	"fmt"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// Point is a point of the loss curve. It describes the training step that produced a version.
type Point = server.Point

// decodePoints decodes the payload of training.FramePointsReply.
func decodePoints(b []byte, after uint64) ([]Point, error) {
	if len(b)%server.PointBytes != 0 {
		return nil, fmt.Errorf("%w: invalid metrics size: %d bytes", wire.ErrCorrupt, len(b))
	}
	points := make([]Point, 0, len(b)/server.PointBytes)
	for ; len(b) > 0; b = b[server.PointBytes:] {
		point := server.DecodePoint(b)
		if point.Version <= after {
			return nil, fmt.Errorf("%w: metrics for step %d arrived after those for step %d", wire.ErrCorrupt, point.Version, after)
		}
		after = point.Version
		points = append(points, point)
	}
	return points, nil
}

// Points returns the loss curve of the current lineage after a version.
func (c *Client) Points(after uint64) ([]Point, error) {
	var points []Point
	err := c.exchange(exchange{request: training.FramePoints, version: after, points: &points})
	return points, err
}
