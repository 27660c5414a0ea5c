package paramserver

import (
	"errors"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
)

// A pull over the network may offer the primary a shortcut, so that it need not send all dense values. The response
// then has their checksum, and a worker that ends up with other values pulls again, without a shortcut.

var errUnresolved = errors.New("the new parameters must be pulled from their primary")

// shortcuts returns the flags for a pull of a partition with this many values.
func (p *peer) shortcuts(partition uint32, length int) (flags uint16) {
	if p.isRemote() && p.backups.has(partition, length) {
		flags |= training.FlagHasBackup
	}
	return flags
}

// denseBytes returns how much of the response to a pull is for a partition's dense values.
func denseBytes(h *wire.Header, length int) int {
	if h.Type == training.FramePublished {
		return 0
	}
	return 4 * length
}

// readDense obtains the dense values of the response to a pull, and makes h describe a training.FrameValues. After
// errUnresolved the connection is still usable.
func (p *peer) readDense(h *wire.Header, dst []float32) error {
	if h.Type == training.FrameValues {
		return p.r.Part(wire.Bytes(dst))
	}
	if !p.backups.read(h, dst) {
		return errUnresolved
	}
	h.Type = training.FrameValues
	return nil
}
