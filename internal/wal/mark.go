package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"github.com/weir-ml/weir/internal/host/atomicfile"
)

// The high-water mark is an index that the log, or the snapshot that replaced it, is known to have reached. It is
// stored beside the log's directory, so it also reveals the loss of whole segments or of the directory.
//
//	offset  bytes
//	0       8      index, little-endian
//	8       4      CRC-32C of the index
//
// The mark is raised after the entries are synced, and is not synced itself: an append still costs one sync, and a
// power failure can only leave the mark too low. It is lowered, and synced, before entries are deleted.
const (
	watermarkSuffix = ".mark"
	watermarkBytes  = 12
)

type watermark struct {
	file  *os.File
	index uint64
}

// openWatermark reads the watermark of the log in directory. A missing or torn watermark is 0.
func openWatermark(directory string) (*watermark, error) {
	name := filepath.Clean(directory) + watermarkSuffix
	file, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	m := &watermark{file: file}
	var content [watermarkBytes]byte
	_, err = file.ReadAt(content[:], 0)
	if err == nil && binary.LittleEndian.Uint32(content[8:]) == crc32.Checksum(content[:8], castagnoli) {
		m.index = binary.LittleEndian.Uint64(content[:])
	} else if err == nil || errors.Is(err, io.EOF) {
		err = errors.Join(m.write(0), file.Sync(), atomicfile.SyncDir(filepath.Dir(name)))
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return m, nil
}

func (m *watermark) write(index uint64) error {
	content := binary.LittleEndian.AppendUint64(make([]byte, 0, watermarkBytes), index)
	content = binary.LittleEndian.AppendUint32(content, crc32.Checksum(content, castagnoli))
	_, err := m.file.WriteAt(content, 0)
	return err
}

// raise records that all entries up to index are durable.
func (m *watermark) raise(index uint64) {
	m.index = index
	_ = m.write(index) // A mark that is too low is safe, and the entries are stored.
}

// lower records that the entries after index may be deleted.
func (m *watermark) lower(index uint64) error {
	if index >= m.index {
		return nil
	}
	if err := errors.Join(m.write(index), m.file.Sync()); err != nil {
		return fmt.Errorf("lower the Raft log's high-water mark: %w", err)
	}
	m.index = index
	return nil
}

// Verify returns ErrDamaged if the log has lost entries. snapshot is the index of the newest snapshot, or 0. Raft
// requires this check before it starts: a peer that forgets what it acknowledged can undo a commit.
func (l *Log) Verify(snapshot uint64) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if end := max(l.last(), snapshot); end < l.watermark.index {
		return fmt.Errorf("%w: the last entry is %d, but entries up to %d had been written", ErrDamaged, end, l.watermark.index)
	}
	if l.first > snapshot+1 {
		return fmt.Errorf("%w: entries %d to %d are in neither the log nor a snapshot", ErrDamaged, snapshot+1, l.first-1)
	}
	return nil
}

// AcceptLoss resets the high-water mark, for an operator who restores a cluster from what is left of this log.
func (l *Log) AcceptLoss() error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	return l.watermark.lower(0)
}
