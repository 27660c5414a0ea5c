package mux

import (
	"bufio"
	"fmt"
	"io"
	"sync/atomic"
)

const readBufferBytes = 128 << 10

// in is the receiving side of a connection. One goroutine reads it.
type in struct {
	r *bufio.Reader
	// admit reports whether there is room for a message, which says how large it will be. What is not admitted is passed over.
	admit func(*header) bool
	// parts are messages that have begun, by the number of their request.
	parts map[uint32]*part
	heard *atomic.Uint64 // counts frames
}

type part struct {
	header  header
	content []byte
	got     int
}

// next returns the next frame without content, form or whole message. For a message that is not admitted it returns the header at
// once, and refused.
func (i *in) next() (h header, content []byte, refused bool, err error) {
	for {
		b, err := i.r.Peek(headerBytes)
		if err != nil {
			return h, nil, false, err
		}
		if err := h.decode(b); err != nil {
			return h, nil, false, err
		}
		_, _ = i.r.Discard(headerBytes) // cannot fail: the bytes are buffered
		i.heard.Add(1)
		switch h.kind {
		case frameForm:
			content = make([]byte, h.size)
			_, err = io.ReadFull(i.r, content)
			return h, content, false, err
		case frameMessage:
			if !i.admit(&h) {
				_, err := i.r.Discard(int(h.size))
				return h, nil, true, err
			}
			p := part{header: h, content: Borrow(int(h.total))}
			if err := p.read(i.r, h.size); err != nil {
				return h, nil, false, err
			}
			if p.got == len(p.content) {
				return h, p.content, false, nil
			}
			i.parts[h.request] = &p
		case frameMore:
			p := i.parts[h.request]
			if p == nil { // It was not admitted, or has been cancelled.
				if _, err := i.r.Discard(int(h.size)); err != nil {
					return h, nil, false, err
				}
				continue
			}
			if err := p.read(i.r, h.size); err != nil {
				return h, nil, false, err
			}
			if p.got == len(p.content) {
				delete(i.parts, h.request)
				return p.header, p.content, false, nil
			}
		default:
			return h, nil, false, nil
		}
	}
}

func (p *part) read(r io.Reader, size uint32) error {
	if int(size) > len(p.content)-p.got {
		return fmt.Errorf("%w: the message is longer than its declared length", errCorrupt)
	}
	n, err := io.ReadFull(r, p.content[p.got:][:size])
	p.got += n
	return err
}

// forget lets go of a message that has begun. It returns how large it would have been.
func (i *in) forget(request uint32) (total uint32) {
	if p := i.parts[request]; p != nil {
		total = p.header.total
		delete(i.parts, request)
	}
	return total
}
