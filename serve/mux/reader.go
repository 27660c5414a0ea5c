package mux

import (
	"bufio"
	"fmt"
	"io"
	"math/bits"
	"sync"
	"sync/atomic"
	"unsafe"
)

const readBufferBytes = 128 << 10

// frameReader is the receiving side of a connection. Only one goroutine may use it.
type frameReader struct {
	r *bufio.Reader
	// admit reports whether a message of the size in its header is accepted. Rejected messages are discarded.
	admit func(*header) bool
	// partial holds the incomplete messages by request id.
	partial    map[uint32]*partialMessage
	framesRead *atomic.Uint64 // number of frames read
}

type partialMessage struct {
	header   header
	content  []byte
	received int
}

// next returns the next control frame, template or complete message. If admit rejects a message, next immediately
// returns its header with rejected set.
func (fr *frameReader) next() (h header, content []byte, rejected bool, err error) {
	for {
		b, err := fr.r.Peek(headerBytes)
		if err != nil {
			return h, nil, false, err
		}
		if err := h.decode(b); err != nil {
			return h, nil, false, err
		}
		_, _ = fr.r.Discard(headerBytes) // cannot fail: the bytes are buffered
		fr.framesRead.Add(1)
		switch h.kind {
		case frameTemplate:
			content = make([]byte, h.size)
			_, err = io.ReadFull(fr.r, content)
			return h, content, false, err
		case frameMessage:
			if !fr.admit(&h) {
				_, err := fr.r.Discard(int(h.size))
				return h, nil, true, err
			}
			p := partialMessage{header: h, content: GetBuffer(int(h.total))}
			if err := p.read(fr.r, h.size); err != nil {
				return h, nil, false, err
			}
			if p.received == len(p.content) {
				return h, p.content, false, nil
			}
			fr.partial[h.request] = &p
		case frameMore:
			p := fr.partial[h.request]
			if p == nil { // The message was rejected or canceled.
				if _, err := fr.r.Discard(int(h.size)); err != nil {
					return h, nil, false, err
				}
				continue
			}
			if err := p.read(fr.r, h.size); err != nil {
				return h, nil, false, err
			}
			if p.received == len(p.content) {
				delete(fr.partial, h.request)
				return p.header, p.content, false, nil
			}
		default:
			return h, nil, false, nil
		}
	}
}

func (p *partialMessage) read(r io.Reader, size uint32) error {
	if int(size) > len(p.content)-p.received {
		return fmt.Errorf("%w: the message is longer than its declared length", errCorrupt)
	}
	n, err := io.ReadFull(r, p.content[p.received:][:size])
	p.received += n
	return err
}

// discard drops an incomplete message and returns its declared size, or 0 if there is none.
func (fr *frameReader) discard(request uint32) (total uint32) {
	if p := fr.partial[request]; p != nil {
		total = p.header.total
		delete(fr.partial, request)
	}
	return total
}

// Body buffers are pooled by size class, because allocating, zeroing and collecting them costs more than reading the
// data.
const (
	minSizeClass = 10 // log2 of the size
	maxSizeClass = 25
)

var buffers [maxSizeClass - minSizeClass + 1]sync.Pool // class i holds *byte pointers to buffers of 2^(minSizeClass+i) bytes

// GetBuffer returns a buffer of the given length with arbitrary contents.
func GetBuffer(size int) []byte {
	class := max(bits.Len(uint(max(size, 1)-1)), minSizeClass)
	if class > maxSizeClass {
		return make([]byte, size)
	}
	if ptr, ok := buffers[class-minSizeClass].Get().(*byte); ok {
		return unsafe.Slice(ptr, 1<<class)[:size]
	}
	return make([]byte, size, 1<<class)
}

// PutBuffer returns a buffer to the pool. The caller must not use it afterward. Buffers whose capacity is not a size
// class are ignored.
func PutBuffer(b []byte) {
	class := bits.Len(uint(cap(b))) - 1
	if cap(b) == 0 || cap(b) != 1<<class || class < minSizeClass || class > maxSizeClass {
		return
	}
	buffers[class-minSizeClass].Put(unsafe.SliceData(b))
}
