package paramserver

import (
	"fmt"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
)

// Point tells of the training step that made a version.
type Point = server.Point

// decodePoints reads the payload of training.FramePointed.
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

// Points returns how the loss went behind a version, as far as this lineage has come.
func (c *Client) Points(after uint64) ([]Point, error) {
	var points []Point
	err := c.exchange(exchange{request: training.FramePoints, version: after, points: &points})
	return points, err
}
