package blob

import "sync"

// roomBytes is the memory that is kept for one object: a chunk of a checkpoint fits. Thousands of these are read in a row, and new memory
// for each costs more than reading it.
const roomBytes = 1<<20 + 4<<10

var rooms = sync.Pool{New: func() any { return new([roomBytes]byte) }}

// Room returns memory into which a store reads an object. It may hold anything.
func Room(size int64) []byte {
	if size < roomBytes/2 || size > roomBytes {
		return make([]byte, size)
	}
	return rooms.Get().(*[roomBytes]byte)[:size]
}

// Recycle takes back what Get has returned. To call it is a matter of speed alone; the caller must not use the content afterwards.
func Recycle(content []byte) {
	if cap(content) == roomBytes {
		rooms.Put((*[roomBytes]byte)(content[:roomBytes]))
	}
}
