package paramserver

import (
	"errors"
	"fmt"
	"time"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/codec"
	"github.com/weir-ml/weir/training/shard"
)

// A request over the network may offer the primary shortcuts, which let the response to a pull omit dense values. The
// response then includes a checksum of the values. If a worker's values do not match the checksum, it pulls again without
// a shortcut.

var errUnresolved = errors.New("the new parameters must be pulled from their primary")

// shortcuts returns the flags to add to a push or pull. hasPrevious reports whether the destination of the pull holds the
// previous version.
func (p *peer) shortcuts(t wire.Type, s *partitionView, hasPrevious bool) (flags uint16) {
	if !p.isRemote() || (t != training.FramePush && t != training.FramePull) {
		return 0
	}
	if hasPrevious && s.format.Rounds() {
		flags = training.FlagHasPrevious
	}
	switch hasBackup := p.backups.has(s.partition, s.end-s.first); {
	case t == training.FramePull && hasBackup:
		flags |= training.FlagHasBackup
	case t == training.FramePush && !hasBackup:
		flags |= training.FlagPreviews
	}
	return flags
}

// hasDense reports whether a frame belongs to the response to a pull.
func hasDense(h *wire.Header) bool {
	return h.Type == training.FrameValues || h.Type == training.FramePreview || h.Type == training.FramePublished
}

// readDense reads the dense values of a frame for which hasDense is true into dst. dst covers the whole partition, and
// may be the same slice as previous. otherBytes is the number of payload bytes that follow the values. Once dst is
// complete, h has the type training.FrameValues. After errUnresolved the connection is still usable.
func (p *peer) readDense(h *wire.Header, format codec.Format, dst, previous []float32, otherBytes int) error {
	first, end := int(h.Lo), int(h.Hi)
	if h.Type == training.FrameValues {
		first, end = 0, len(dst)
	}
	if h.Flags&training.FlagRounded == 0 {
		format = codec.Format{}
	}
	if first > end || end > len(dst) || int(h.PayloadBytes) != format.Bytes(first, end)+otherBytes {
		return fmt.Errorf("%w: received %d bytes for the values [%d, %d) of partition %d, which has %d",
			wire.ErrCorrupt, h.PayloadBytes, first, end, h.Partition, len(dst))
	}
	isStreamed := h.Flags&training.FlagPreviews != 0
	defer p.pacer.record(h.Version, func(s *pacedStep) { s.endedAt, s.isStreamed = time.Now(), s.isStreamed || isStreamed })
	var err error
	if format.Rounds() {
		p.cfg.Meter.CountReceived(4*(end-first)-format.Bytes(first, end), true) // The profile derives the model's size from the total.
		err = readRounded(p.r, format, first, end, func(from, to int, change []byte) error {
			format.Advance(dst[from:to], previous[from:to], change, from)
			return nil
		})
	} else {
		err = p.r.Part(wire.Bytes(dst[first:end]))
	}
	if err != nil || h.Type != training.FramePublished {
		return err
	}
	if h.Flags&training.FlagHasBackup != 0 {
		if !p.backups.read(h, dst) {
			return errUnresolved
		}
	} else if shard.Checksum(dst) != h.Digest {
		return errUnresolved
	}
	h.Type, h.Lo, h.Hi = training.FrameValues, 0, 0 // A relay passes this header on.
	h.Flags &= training.FlagFreeze
	return nil
}
