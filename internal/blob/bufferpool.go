package blob

import "sync"

// pooledBufferBytes is the size of a pooled buffer, enough for one checkpoint chunk. Chunks are read by the thousands,
// and allocating a buffer for each would cost more than the read.
const pooledBufferBytes = 1<<20 + 4<<10

var bufferPool = sync.Pool{New: func() any { return new([pooledBufferBytes]byte) }}

// GetBuffer returns a buffer for a store to read an object into. Its content is undefined.
func GetBuffer(size int64) []byte {
	if size < pooledBufferBytes/2 || size > pooledBufferBytes {
		return make([]byte, size)
	}
	return bufferPool.Get().(*[pooledBufferBytes]byte)[:size]
}

// Recycle returns a slice obtained from Store.Get to the buffer pool. Calling it is optional. The caller must not use
// content afterward.
func Recycle(content []byte) {
	if cap(content) == pooledBufferBytes {
		bufferPool.Put((*[pooledBufferBytes]byte)(content[:pooledBufferBytes]))
	}
}
