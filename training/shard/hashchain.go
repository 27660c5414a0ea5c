package shard

import (
	"crypto/sha256"
	"encoding/binary"
	"math"
)

// extendChain extends a partition's hash chain by one version. It takes SHA-256 over the previous digest, the version,
// every slot in order, and the rows that the update changed, all little-endian. Equal digests imply that two partitions
// were identical at every version.
func extendChain(chain [32]byte, version uint64, slots [][]float32, tables ...*rows) [32]byte {
	h := sha256.New()
	h.Write(chain[:])
	buffer := binary.LittleEndian.AppendUint64(make([]byte, 0, 4096), version)
	for _, slot := range slots {
		for _, value := range slot {
			if len(buffer)+4 > cap(buffer) {
				h.Write(buffer)
				buffer = buffer[:0]
			}
			buffer = binary.LittleEndian.AppendUint32(buffer, math.Float32bits(value))
		}
	}
	h.Write(buffer)
	for _, table := range tables {
		table.hashLastUpdate(h)
	}
	return [32]byte(h.Sum(nil))
}
