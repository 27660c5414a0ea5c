package transport

import (
	"fmt"
	"io"
	"net"

	"github.com/weir-ml/weir/internal/transport/wire"
)

// CopyBytes is the size up to which a part of a payload is copied at once. Larger ones are written from where they are.
const CopyBytes = 16 << 10

// Writer collects frames and writes them together: one system call for many small frames, and no copy of large payloads.
type Writer struct {
	w      io.Writer
	socket *socket // of w; nil if it is none of the system's
	copied []byte  // headers and small payloads
	from   int     // first byte of copied that is not in vector yet
	vector [][]byte
	// buffers is what WriteTo consumes; a field, since a local one would be allocated at every Flush.
	buffers net.Buffers

	shared Shared // with the reader; may be empty
	used   int    // bytes of Scratch since Reuse

	pending int // bytes of payload since the last Flush
}

// PipelineBytes of payload are worth a Flush: enough work for the reader to begin with while the writer goes on.
const PipelineBytes = 128 << 10

// NewWriter returns a writer. Nothing is written before Flush.
func NewWriter(w io.Writer) *Writer { return &Writer{w: w, socket: newSocket(w)} }

// Share gives the writer memory that the reader has too. All payloads go there as long as there is room.
func (w *Writer) Share(memory Shared) { w.shared, w.used = memory, 0 }

// ShareRooms gives the writer memory in which readers keep room for its answers, and nothing else.
func (w *Writer) ShareRooms(memory Shared) { w.shared, w.used = memory, len(memory.Scratch) }

// Reuse says that all that was put into shared memory has been answered.
func (w *Writer) Reuse() { w.used = 0 }

// alignment of payloads in shared memory is a cache line.
const alignment = 64

// Reserve returns a place in shared memory for the payload of an answer, for the room in its request; 0 if there is no room.
func (w *Writer) Reserve(size int) (room uint64) {
	first := (w.used + alignment - 1) &^ (alignment - 1)
	if size == 0 || size > len(w.shared.Scratch)-first {
		return 0
	}
	w.used = first + size
	return uint64(first) + 1
}

// RoomFor returns the place of memory for the payload of an answer, if it lies in Vectors, and otherwise reserves one.
func (w *Writer) RoomFor(memory []byte, size int) (room uint64) {
	if room = w.shared.vector(memory); room != 0 && size == len(memory) {
		return room
	}
	return w.Reserve(size)
}

// PlaceOf returns where the reader finds memory that lies in Vectors, and 0 for all other.
func (w *Writer) PlaceOf(memory []byte) uint64 { return w.shared.vector(memory) }

// Frame adds a frame whose payload is the parts one after the other. Those longer than CopyBytes
// must stay as they are until Flush returns, and one that lies in Vectors until the frame is answered. Together they have at most
// wire.MaxPayloadBytes.
func (w *Writer) Frame(h *wire.Header, parts ...[]byte) {
	size := w.measure(h, parts)
	if place := w.shared.vector(first(parts)); place != 0 && size == len(parts[0]) {
		h.Place = place
		w.copied = h.Append(w.copied)
		return
	}
	if place := w.Reserve(size); place != 0 {
		w.place(h, w.shared.Scratch[place-1:], place, parts)
		return
	}
	h.Place = 0
	w.copied = h.Append(w.copied)
	for _, part := range parts {
		if len(part) <= CopyBytes {
			w.copied = append(w.copied, part...)
			continue
		}
		w.cut()
		w.vector = append(w.vector, part)
	}
}

// Answer adds a frame whose payload goes to the room that the request asked for.
func (w *Writer) Answer(room uint64, h *wire.Header, parts ...[]byte) error {
	to, err := w.shared.at(room, w.measure(h, parts))
	if err == nil {
		w.place(h, to, room, parts)
	}
	return err
}

func first(parts [][]byte) []byte {
	if len(parts) == 0 {
		return nil
	}
	return parts[0]
}

// measure sets the size of a payload.
func (w *Writer) measure(h *wire.Header, parts [][]byte) int {
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	if size > wire.MaxPayloadBytes {
		panic(fmt.Sprintf("link: a payload of %d bytes is too large", size))
	}
	h.PayloadBytes = uint32(size)
	w.pending += size
	return size
}

// place adds a frame and copies its payload into shared memory.
func (w *Writer) place(h *wire.Header, to []byte, place uint64, parts [][]byte) {
	h.Place = place
	for _, part := range parts {
		if !same(part, to) { // Otherwise it was made in its place.
			copy(to, part)
		}
		to = to[len(part):]
	}
	w.copied = h.Append(w.copied)
}

// cut moves what was copied since the last cut into the vector. If copied grows later, the vector keeps the old memory.
func (w *Writer) cut() {
	if w.from < len(w.copied) {
		w.vector = append(w.vector, w.copied[w.from:])
		w.from = len(w.copied)
	}
}

// Pending is the number of bytes of payload that wait for Flush.
func (w *Writer) Pending() int { return w.pending }

// CanTry reports whether TryFlush writes anything.
func (w *Writer) CanTry() bool {
	encrypted, ok := w.w.(*tlsConn)
	return w.socket != nil || ok && encrypted.below.socket != nil
}

// TryFlush writes what it can without waiting, and reports whether that was all; Flush writes the rest. Payloads above CopyBytes are none of
// its business.
func (w *Writer) TryFlush() bool {
	if len(w.vector) > 0 || !w.CanTry() {
		return false
	}
	n, left := 0, false
	if encrypted, ok := w.w.(*tlsConn); ok {
		n, left = encrypted.tryWrite(w.copied)
	} else {
		n = w.socket.tryWrite(w.copied)
	}
	w.copied, w.pending = w.copied[:copy(w.copied, w.copied[n:])], 0
	return len(w.copied) == 0 && !left
}

// Flush writes all frames. After an error the connection is of no further use.
func (w *Writer) Flush() error {
	w.cut()
	var err error
	if encrypted, ok := w.w.(*tlsConn); ok {
		err = encrypted.writeAll(w.vector)
	} else {
		w.buffers = w.vector
		_, err = w.buffers.WriteTo(w.w)
	}
	clear(w.vector) // lets go of the payloads
	w.vector, w.copied, w.from, w.pending = w.vector[:0], w.copied[:0], 0, 0
	return err
}
