package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// A segment file is a sequence of frames, one per entry. The last segment may end in preallocated zeros. Integers are
// little-endian.
//
//	offset  bytes
//	0       4      n, the number of bytes after the checksum
//	4       4      CRC-32C of those bytes
//	8       8      index
//	16      8      index of the last durable entry when this one was written
//	24      8      term
//	32      8      raft.Log.AppendedAt in Unix nanoseconds; 0 if unknown
//	40      1      raft.LogType
//	41      4      e, the length of the extensions
//	45      e      extensions
//	45+e    n-37-e data
const (
	checksummedOffset = 8
	fixedBytes        = 45
)

// segmentSuffix is the extension of segment files. A name starts with the zero-padded index of the first entry, so
// names sort in log order.
const segmentSuffix = ".log"

func segmentName(index uint64) string { return fmt.Sprintf("%020d%s", index, segmentSuffix) }

// segmentNames returns the paths of the segments in a directory, oldest first.
func segmentNames(directory string) ([]string, error) {
	entries, err := os.ReadDir(directory)
	var names []string
	for _, entry := range entries {
		if strings.HasSuffix(entry.Name(), segmentSuffix) {
			names = append(names, filepath.Join(directory, entry.Name()))
		}
	}
	return names, err
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// frame is a decoded entry and its metadata.
type frame struct {
	entry raft.Log
	// durableIndex is the index of the last entry that had been synced when this one was written.
	durableIndex uint64
	bytes        int
}

// encode appends the frame of an entry to content.
func encode(content []byte, entry *raft.Log, durableIndex uint64) ([]byte, error) {
	start := len(content)
	checksummedBytes := fixedBytes - checksummedOffset + len(entry.Extensions) + len(entry.Data)
	if uint64(checksummedBytes) > math.MaxUint32 {
		return nil, fmt.Errorf("entry %d is too large for the Raft log: %d bytes", entry.Index, len(entry.Data))
	}
	content = binary.LittleEndian.AppendUint32(content, uint32(checksummedBytes))
	content = append(content, 0, 0, 0, 0)
	content = binary.LittleEndian.AppendUint64(content, entry.Index)
	content = binary.LittleEndian.AppendUint64(content, durableIndex)
	content = binary.LittleEndian.AppendUint64(content, entry.Term)
	appendedAt := int64(0)
	if !entry.AppendedAt.IsZero() {
		appendedAt = entry.AppendedAt.UnixNano()
	}
	content = binary.LittleEndian.AppendUint64(content, uint64(appendedAt))
	content = append(content, byte(entry.Type))
	content = binary.LittleEndian.AppendUint32(content, uint32(len(entry.Extensions)))
	content = append(append(content, entry.Extensions...), entry.Data...)
	binary.LittleEndian.PutUint32(content[start+4:], crc32.Checksum(content[start+checksummedOffset:], castagnoli))
	return content, nil
}

// decode parses the frame at the start of content. It returns false if the frame is truncated or corrupt. The result
// aliases content.
func decode(content []byte) (frame, bool) {
	size, ok := frameSize(content)
	if !ok {
		return frame{}, false
	}
	content = content[:size]
	if binary.LittleEndian.Uint32(content[4:]) != crc32.Checksum(content[checksummedOffset:], castagnoli) {
		return frame{}, false
	}
	extensionsLen := int64(binary.LittleEndian.Uint32(content[41:]))
	if fixedBytes+extensionsLen > int64(size) {
		return frame{}, false
	}
	f := frame{
		entry: raft.Log{
			Index: binary.LittleEndian.Uint64(content[8:]), Term: binary.LittleEndian.Uint64(content[24:]),
			Type: raft.LogType(content[40]), Data: content[fixedBytes+extensionsLen:],
		},
		durableIndex: binary.LittleEndian.Uint64(content[16:]), bytes: size,
	}
	if at := int64(binary.LittleEndian.Uint64(content[32:])); at != 0 {
		f.entry.AppendedAt = time.Unix(0, at)
	}
	if extensionsLen > 0 {
		f.entry.Extensions = content[fixedBytes : fixedBytes+extensionsLen]
	}
	return f, true
}

// frameSize returns the declared size of the frame at the start of content, and false if that size is invalid or
// exceeds content.
func frameSize(content []byte) (int, bool) {
	if len(content) < fixedBytes {
		return 0, false
	}
	size := int64(binary.LittleEndian.Uint32(content)) + checksummedOffset
	return int(size), size >= fixedBytes && size <= int64(len(content))
}

// openSegment opens and validates a segment. In the last segment it truncates a torn write; any other damage is
// ErrDamaged. It returns nil for a segment without entries.
func (l *Log) openSegment(name string, isLast bool) (*segment, error) {
	base, err := strconv.ParseUint(strings.TrimSuffix(filepath.Base(name), segmentSuffix), 10, 64)
	if err != nil || base == 0 {
		return nil, fmt.Errorf("%w: invalid segment file name %s", ErrDamaged, name)
	}
	content, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	endOffsets := scan(content, base)
	end := int64(0)
	if len(endOffsets) > 0 {
		end = endOffsets[len(endOffsets)-1]
	}
	next := base + uint64(len(endOffsets))
	if end < int64(len(content)) && (!isLast || wasDurable(content[end:], next)) {
		return nil, fmt.Errorf("%w: entry %d in %s", ErrDamaged, next, name)
	}
	if len(endOffsets) == 0 {
		return nil, nil
	}
	f, err := l.openFile(name, os.O_RDWR)
	if err != nil {
		return nil, err
	}
	if end < int64(len(content)) {
		err = errors.Join(f.Truncate(end), f.Sync())
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("truncate %s: %w", name, err), f.Close())
	}
	return &segment{file: f, name: name, base: base, endOffsets: endOffsets}, nil
}

// scan returns the end offsets of the valid, consecutive frames at the start of content. The first must have the given
// index.
func scan(content []byte, index uint64) (endOffsets []int64) {
	for offset := 0; ; index++ {
		f, ok := decode(content[offset:])
		if !ok || f.entry.Index != index {
			return endOffsets
		}
		offset += f.bytes
		endOffsets = append(endOffsets, int64(offset))
	}
}

// wasDurable distinguishes corruption from a torn write. It reports whether the unreadable entry at the start of rest
// had been synced, which is the case if a later frame records it as durable. Frame boundaries are lost, so it tries
// every offset.
func wasDurable(rest []byte, index uint64) bool {
	maxIndex := index + uint64(len(rest)/fixedBytes)
	for offset := 0; offset+fixedBytes <= len(rest); offset++ {
		if later := binary.LittleEndian.Uint64(rest[offset+checksummedOffset:]); later <= index || later > maxIndex {
			continue // Skip the checksum for an implausible index.
		}
		if f, ok := decode(rest[offset:]); ok && f.durableIndex >= index {
			return true
		}
	}
	return false
}
