package paramserver

import (
	"errors"
	"fmt"
	"time"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// A request over the network may offer the primary shortcuts, so that the response to a pull need not have all dense
// values. It then has their checksum, and a worker that ends up with other values pulls again, without a shortcut.

var errUnresolved = errors.New("the new parameters must be pulled from their primary")

// shortcuts returns the flags that a request gains, for a partition with this many values.
func (p *peer) shortcuts(h *wire.Header, length int) uint16 {
	switch {
	case !p.isRemote():
	case h.Type == training.FramePull && p.backups.has(h.Partition, length):
		return training.FlagHasBackup
	case h.Type == training.FramePush && !p.backups.has(h.Partition, length):
		return training.FlagPreviews
	}
	return 0
}

// hasDense reports whether a frame belongs to the response to a pull.
func hasDense(h *wire.Header) bool {
	return h.Type == training.FrameValues || h.Type == training.FramePreview || h.Type == training.FramePublished
}

// readDense reads the dense values of such a frame into dst, which is for the whole partition. otherBytes of the payload
// follow them. Once dst is complete, h has the type training.FrameValues. After errUnresolved the connection is still
// usable.
func (p *peer) readDense(h *wire.Header, dst []float32, otherBytes int) error {
	first, end := int(h.Lo), int(h.Hi)
	if h.Type == training.FrameValues {
		first, end = 0, len(dst)
	}
	if first > end || end > len(dst) || int(h.PayloadBytes) != 4*(end-first)+otherBytes {
		return fmt.Errorf("%w: received %d bytes for the values [%d, %d) of partition %d, which has %d",
			wire.ErrCorrupt, h.PayloadBytes, first, end, h.Partition, len(dst))
	}
	defer p.pacer.record(h.Version, func(s *pacedStep) {
		s.endedAt, s.isStreamed = time.Now(), s.isStreamed || h.Flags&training.FlagPreviews != 0
	})
	if err := p.r.Part(wire.Bytes(dst[first:end])); err != nil || h.Type != training.FramePublished {
		return err
	}
	if h.Flags&training.FlagHasBackup != 0 {
		if !p.backups.read(h, dst) {
			return errUnresolved
		}
	} else if shard.Checksum(dst) != h.Digest {
		return errUnresolved
	}
	h.Type = training.FrameValues
	return nil
}
