package parquet

import (
	"encoding/binary"
	"errors"
)

var errBooleans = errors.New("corrupt Parquet file: a page of booleans is truncated")

// decodeBooleans converts at most limit values from runs, which start with their size, to one bit each.
func decodeBooleans(runs []byte, limit int) (packed []byte, _ error) {
	if len(runs) < 4 || uint64(binary.LittleEndian.Uint32(runs)) > uint64(len(runs)-4) {
		return nil, errBooleans
	}
	runs = runs[4:][:binary.LittleEndian.Uint32(runs)]
	for done := 0; len(runs) > 0 && done < limit; {
		head, n := binary.Uvarint(runs)
		count, size, isPacked := head>>1, uint64(1), head&1 != 0
		if isPacked {
			count, size = 8*count, count
		}
		if n <= 0 || size > uint64(len(runs)-n) {
			return nil, errBooleans
		}
		run := runs[n:][:size]
		runs = runs[n+len(run):]
		for i := range min(count, uint64(limit-done)) {
			if done%8 == 0 {
				packed = append(packed, 0)
			}
			if isPacked && run[i/8]>>(i%8)&1 != 0 || !isPacked && run[0] != 0 {
				packed[done/8] |= 1 << (done % 8)
			}
			done++
		}
	}
	return packed, nil
}
