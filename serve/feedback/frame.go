package feedback

import (
	"encoding/binary"
	"hash/crc32"
)

// A journal is a sequence of little-endian frames. Everything after a corrupt frame is lost, but a crash can corrupt
// only the last one.
//
//	offset  bytes  meaning
//	     0      4  payload length n
//	     4      4  CRC-32C of the bytes from offset 8
//	     8      8  hash of the rollout's id, see traffic.TrialHash
//	    16      n  payload: a weirv1.TrialNews
const frameHeader = 16

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func appendFrame(b []byte, trial uint64, events []byte) []byte {
	begin := len(b)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(events)))
	b = binary.LittleEndian.AppendUint32(b, 0)
	b = binary.LittleEndian.AppendUint64(b, trial)
	b = append(b, events...)
	binary.LittleEndian.PutUint32(b[begin+4:], crc32.Checksum(b[begin+8:], castagnoli))
	return b
}

// nextFrame splits off the first frame of b. ok is false at the end of the journal or at a corrupt frame.
func nextFrame(b []byte) (trial uint64, events, rest []byte, ok bool) {
	if len(b) < frameHeader {
		return 0, nil, nil, false
	}
	length := uint64(binary.LittleEndian.Uint32(b))
	if length > uint64(len(b)-frameHeader) {
		return 0, nil, nil, false
	}
	end := frameHeader + int(length)
	if crc32.Checksum(b[8:end], castagnoli) != binary.LittleEndian.Uint32(b[4:]) {
		return 0, nil, nil, false
	}
	return binary.LittleEndian.Uint64(b[8:]), b[frameHeader:end], b[end:], true
}
