package sim

import (
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/server"
	"github.com/weir-ml/weir/training/shard"
)

const (
	// backupPatience is the time in which a backup must respond. Many freezes and some delays exceed it.
	backupPatience = 2 * time.Millisecond
	// pieceTime is the longest time for a piece of a push. It lets the pushes of several workers overlap.
	pieceTime = 150 * time.Microsecond
)

// shortcuts returns the flags to add to a request that is sent over the network.
func (s *simWorker) shortcuts(h *wire.Header) (flags uint16) {
	// The flag is set even if the worker lacks the previous version; the checksum must detect that.
	if h.Type == training.FramePull || h.Type == training.FramePush {
		flags = training.FlagHasPrevious
	}
	if h.Type == training.FramePull && s.readsBackups && s.gang.LocalBackup(s.id, int(h.Partition)) != nil {
		flags |= training.FlagHasBackup
	}
	return flags
}

// sendPush sends a push over the network, in several pieces if the job streams (C10). The server's buffer holds garbage
// in place of the pieces that have not arrived.
func (s *simWorker) sendPush(l *link, h wire.Header, dense []float32, fillRows func([]shard.RowGradients)) {
	to, p := s.servers[l.other(s.process).id], int(h.Partition)
	if s.streams && s.shortcuts(&wire.Header{Type: training.FramePull, Partition: h.Partition})&training.FlagHasBackup == 0 {
		h.Flags |= training.FlagPreviews | training.FlagHasPrevious
	}
	s.model.format().Round(dense, 0)
	f := server.Frame{From: training.Peer(l.id), Task: s.id, Header: h}
	fill := func(part *server.Partition, arrived int) {
		if f.Payload.Dense == nil {
			f.Payload = part.PushBuffer(true)
			poison(f.Payload.Dense)
		}
		copy(f.Payload.Dense, dense[:arrived])
	}
	for arrived := 0; s.streams; {
		arrived += 1 + s.random.IntN(len(dense)/2)
		if arrived >= len(dense) {
			break
		}
		end := arrived
		l.arrival[1] = max(l.arrival[1], s.now) + s.jitter(0, pieceTime)
		l.send(s.process, func() {
			if to.canHandle(l, h) && h.Lineage == to.gang.GetLineage() {
				to.call(p, afterHandle, func(part *server.Partition, out *server.Out) error {
					fill(part, end)
					part.Arriving(&f, end, out)
					return nil
				})
			}
		})
	}
	l.sendFrame(s.process, true, func() {
		to.serve(l, s.id, h, func(part *server.Partition, payload *server.Payload) {
			fill(part, len(dense))
			fillRows(f.Payload.Rows)
			*payload = f.Payload
		})
	})
}

// resolve combines the frames of a shortcut into a single frame with all values. It returns false if there is nothing to
// handle yet.
func (s *simWorker) resolve(l *link, r *reply) bool {
	h := &r.header
	switch {
	case r.isUnresolved:
	case h.Type == training.FramePreview:
		s.receivePart(l, r)
		return false
	case h.Type == training.FramePublished && h.Flags&training.FlagHasBackup != 0:
		s.readBackup(l, r)
		return false
	case h.Type == training.FramePublished:
		values := s.receivePart(l, r)
		r.isUnresolved = shard.Checksum(values) != h.Digest
		if !r.isUnresolved {
			h.Type = training.FrameValues
			r.values = slices.Clone(values)
			r.bytes = nil
		} else if !s.model.format().Rounds() { // A real worker would pull again, but a correct server never causes this.
			s.violate("%s has other previews than version %d of partition %d has", s.id, h.Version, h.Partition)
		}
	}
	return true
}

// receivePart appends the dense values of a frame to those received earlier, and returns them all. A frame with
// FlagRounded holds a delta, which is applied to the client's current values. A relay is assumed to hold the previous
// version.
func (s *simWorker) receivePart(l *link, r *reply) []float32 {
	h := &r.header
	values := wire.Floats(r.bytes)
	if h.Flags&training.FlagRounded != 0 {
		previous := s.reference.at(h.Version - 1).values
		if l.client != nil {
			previous = l.client.memory.values
		}
		first, _ := s.model.span(int(h.Partition))
		values = make([]float32, h.Hi-h.Lo)
		s.model.format().Advance(values, previous[first+int(h.Lo):], r.bytes, int(h.Lo))
	}
	if l.previews == nil {
		l.previews = make(map[uint32][]float32)
	}
	l.previews[h.Partition] = append(l.previews[h.Partition][:h.Lo], values...)
	return l.previews[h.Partition]
}

// readBackup completes a training.FramePublished with the values of the backup on the worker's node (B11), or marks it
// as unresolved, and then handles it again.
func (s *simWorker) readBackup(from *link, published *reply) {
	backup := s.gang.LocalBackup(s.id, int(published.header.Partition))
	published.isUnresolved = true
	if backup == nil {
		s.handleResponse(from, published)
		return
	}
	to, isOver := s.servers[backup.GetTaskId()], false
	l := s.connect(s.process, to.process)
	l.onReply = func(r *reply) {
		if isOver {
			return
		}
		isOver = true
		l.close()
		if r.header.Type == training.FrameValues && shard.Checksum(r.values) == published.header.Digest {
			published.header.Type = training.FrameValues
			published.values = r.values
			published.isUnresolved = false
		}
		s.handleResponse(from, published)
	}
	s.doAfter(backupPatience, func() { l.onReply(new(reply)) })
	h := wire.Header{Type: training.FrameReadCopy, Lineage: s.gang.GetLineage(), Version: published.header.Version, Partition: published.header.Partition}
	s.reach(beforeRequest, s.process)
	l.send(s.process, func() { to.serve(l, s.id, h, nil) })
}
