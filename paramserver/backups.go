package paramserver

import (
	"context"
	"errors"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/fault"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"github.com/weir-ml/weir/training"
	"github.com/weir-ml/weir/training/shard"
)

const (
	// minBackupValues is the minimum partition size at which a network transfer costs more than a request to another
	// process.
	minBackupValues = 4 << 10
	// A backup must respond within backupPatience, plus another backupPatience for every backupPatienceValues values that
	// it must update first.
	backupPatience       = 500 * time.Millisecond
	backupPatienceValues = 16 << 20
)

// backupBackoff is how long a worker pulls from the primaries after a read from a backup has failed.
var backupBackoff = backoff.Exponential{Initial: time.Second, Max: time.Minute}

var errOtherValues = errors.New("its values differ from those of the primary")

// backups reads versions from the backups on a client's node, so that they need not cross the network (B11). Their
// connections share only a message buffer, which is dropped after any failure (W3). It is safe for concurrent use.
type backups struct {
	client *Client

	mu         sync.Mutex       // guards the fields below; it is held during a read
	peers      map[string]*peer // by task
	failures   int              // in a row
	avoidUntil time.Time
}

// has reports whether a partition with this many values is to be read from a backup. b may be nil.
func (b *backups) has(partition uint32, length int) bool {
	if b == nil || b.client.cfg.DialLocal == nil || b.client.cfg.Async || length < minBackupValues || b.serverOf(partition) == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Now().After(b.avoidUntil)
}

func (b *backups) serverOf(partition uint32) *weirv1.Member {
	return b.client.newest.Load().LocalBackup(b.client.cfg.TaskID, int(partition))
}

// read reads the version that a training.FramePublished describes, and reports whether dst has it. b may be nil.
func (b *backups) read(published *wire.Header, dst []float32) bool {
	if b == nil {
		return false
	}
	cfg, server := &b.client.cfg, b.serverOf(published.Partition)
	cfg.Faults.At(fault.ReadingBackup, published.Version)
	b.mu.Lock()
	defer b.mu.Unlock()
	if server == nil || time.Now().Before(b.avoidUntil) {
		return false
	}
	err := b.peerFor(server).readCopy(published, dst)
	if err == nil && shard.Checksum(dst) != published.Digest {
		err = errOtherValues
	}
	if err == nil {
		b.failures = 0
		return true
	}
	b.disconnect()
	b.failures++
	b.avoidUntil = time.Now().Add(backupBackoff.Delay(b.failures))
	about := []any{"server", server.GetTaskId(), "partition", published.Partition, "step", published.Version}
	switch {
	case cfg.Logger == nil, b.client.ctx.Err() != nil:
	case errors.Is(err, errOtherValues):
		cfg.Logger.Warn("a backup has other parameters than its primary; check both nodes for faulty memory or a faulty CPU", about...)
	default:
		cfg.Logger.Info("cannot read parameters from the backup on this node; pulling them from the primary", append(about, "err", err)...)
	}
	return false
}

func (b *backups) peerFor(server *weirv1.Member) *peer {
	c, p := b.client, b.peers[server.GetTaskId()]
	if p == nil {
		p = &peer{cfg: c.cfg, secret: c.secret, server: server}
		p.cfg.Dial = c.cfg.DialLocal
		p.cfg.Accuse = func(string, string) {} // The primary waits for this server too, and reports it.
		p.ctx, p.cancel = context.WithCancel(c.ctx)
		if b.peers == nil {
			b.peers = make(map[string]*peer)
		}
		b.peers[server.GetTaskId()] = p
	}
	p.assignment = c.newest.Load().Assignment
	return p
}

// disconnect closes all connections. b.mu must be held.
func (b *backups) disconnect() {
	for _, p := range b.peers {
		p.disconnect()
		p.cancel()
	}
	clear(b.peers)
}

func (b *backups) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.disconnect()
}

// readCopy reads a version from a server that has a copy of the partition. It cancels p if that takes too long.
func (p *peer) readCopy(published *wire.Header, dst []float32) error {
	defer time.AfterFunc(backupPatience*time.Duration(1+len(dst)/backupPatienceValues), p.cancel).Stop()
	if err := p.connect(); err != nil {
		return err
	}
	p.reuseMemory()
	h := &p.received
	*h = wire.Header{
		Type: training.FrameReadCopy, Lineage: p.assignment.GetLineage(), Version: published.Version, Partition: published.Partition,
		ResponseOffset: p.w.Reserve(4 * len(dst)),
	}
	p.w.Frame(h)
	if err := p.w.Flush(); err != nil {
		return err
	}
	if err := p.r.Next(h); err != nil {
		return err
	}
	if h.Type != training.FrameValues || int(h.PayloadBytes) != 4*len(dst) {
		return errors.New("it does not have them")
	}
	return p.r.Payload(wire.Bytes(dst))
}
