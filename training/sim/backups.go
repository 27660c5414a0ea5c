package sim

import (
	"time"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

// backupPatience is the time in which a backup must respond. Many freezes and some delays exceed it.
const backupPatience = 2 * time.Millisecond

// shortcuts returns the flags that a request over the network gains.
func (s *simWorker) shortcuts(h *wire.Header) (flags uint16) {
	if h.Type == training.FramePull && s.readsBackups && s.gang.LocalBackup(s.id, int(h.Partition)) != nil {
		flags |= training.FlagHasBackup
	}
	return flags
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
			published.header.Type, published.values, published.isUnresolved = training.FrameValues, r.values, false
		}
		s.handleResponse(from, published)
	}
	s.doAfter(backupPatience, func() { l.onReply(new(reply)) })
	h := wire.Header{Type: training.FrameReadCopy, Lineage: s.gang.GetLineage(), Version: published.header.Version, Partition: published.header.Partition}
	s.reach(beforeRequest, s.process)
	l.send(s.process, func() { to.serve(l, s.id, h, nil) })
}
