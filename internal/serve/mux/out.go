package mux

import (
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
)

// writeTimeout is how long the other side may leave a frame unread before it is taken for dead.
const writeTimeout = 20 * time.Second

// out is the sending side of a connection. Everybody adds frames; one goroutine writes all that has gathered at once.
//
// F is what the messages of this side have in common.
type out[F comparable] struct {
	conn net.Conn
	// encode makes a form's message.
	encode func(F) proto.Message
	wake   chan struct{} // holds a token when there may be something to write

	mu     sync.Mutex // guards the fields below
	buffer []byte     // whole frames
	large  []*rest    // what is left of large messages; they take turns
	forms  map[F]uint16
	order  []F // of forms, by number
	next   int // the number that the next form gets
	closed bool
}

// rest is the content of a large message that has not been written yet.
type rest struct {
	request uint32
	content []byte
}

func newOut[F comparable](conn net.Conn, encode func(F) proto.Message) *out[F] {
	return &out[F]{conn: conn, encode: encode, wake: make(chan struct{}, 1), forms: make(map[F]uint16)}
}

// message adds a request or an answer, whose content consists of two parts. It reports false if the connection has ended. The second
// part must not change before forget if it is larger than a piece.
func (o *out[F]) message(form F, h header, first string, body []byte) bool {
	h.kind, h.total = frameMessage, uint32(len(first)+len(body))
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.buffer) > maxWaitingBytes { // The other side does not read.
		o.closed = true
		_ = o.conn.Close() // nothing depends on how it ends
	}
	if o.closed {
		return false
	}
	h.form = o.number(form)
	if h.total <= maxPieceBytes {
		h.size = h.total
		o.buffer = append(append(h.append(o.buffer), first...), body...)
	} else {
		h.size = uint32(len(first))
		o.buffer = append(h.append(o.buffer), first...)
		o.large = append(o.large, &rest{request: h.request, content: body})
	}
	o.rouse()
	return true
}

// forget sends no more of a large message. Its content can be used again.
func (o *out[F]) forget(request uint32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.large = slices.DeleteFunc(o.large, func(r *rest) bool { return r.request == request })
}

// signal adds a frame without content.
func (o *out[F]) signal(kind kind, request uint32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.buffer = (&header{kind: kind, request: request}).append(o.buffer)
	o.rouse()
}

// number returns that of a form, which the other side knows before the frames that are added next. The caller holds mu.
func (o *out[F]) number(form F) uint16 {
	if n, known := o.forms[form]; known {
		return n
	}
	n := o.next
	if n == len(o.order) {
		o.order = append(o.order, form)
	} else {
		delete(o.forms, o.order[n])
		o.order[n] = form
	}
	o.next = (n + 1) % maxForms
	o.forms[form] = uint16(n)
	content, err := proto.Marshal(o.encode(form))
	if err != nil {
		panic(err) // Texts that are not valid UTF-8 have been replaced.
	}
	o.buffer = append((&header{kind: frameForm, form: uint16(n), size: uint32(len(content))}).append(o.buffer), content...)
	return uint16(n)
}

func (o *out[F]) rouse() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// write sends what is added until the connection breaks or is closed, and closes it.
func (o *out[F]) write(ended <-chan struct{}) {
	defer o.close()
	var (
		spare  []byte
		pieces []byte
	)
	for {
		select {
		case <-o.wake:
		case <-ended:
			return
		}
		for {
			// Whoever is ready to add a frame does it first: then one write takes them all.
			runtime.Gosched()
			o.mu.Lock()
			o.buffer, spare = spare[:0], o.buffer
			pieces = pieces[:0]
			for _, r := range o.large {
				piece := r.content[:min(len(r.content), maxPieceBytes)]
				r.content = r.content[len(piece):]
				pieces = append((&header{kind: frameMore, request: r.request, size: uint32(len(piece))}).append(pieces), piece...)
			}
			o.large = slices.DeleteFunc(o.large, func(r *rest) bool { return len(r.content) == 0 })
			o.mu.Unlock()
			if len(spare)+len(pieces) == 0 {
				break
			}
			_ = o.conn.SetWriteDeadline(time.Now().Add(writeTimeout)) // fails only if the connection has ended
			for _, b := range [][]byte{spare, pieces} {
				if len(b) == 0 {
					continue
				}
				if _, err := o.conn.Write(b); err != nil {
					return
				}
			}
			if cap(spare) > maxKeptBytes {
				spare = nil
			}
			if cap(pieces) > maxKeptBytes {
				pieces = nil
			}
		}
	}
}

// maxWaitingBytes is how much of small messages may wait for the other side.
const maxWaitingBytes = 64 << 20

// maxKeptBytes is how large a buffer may be that waits for its next use.
const maxKeptBytes = 1 << 20

// close ends the connection; the reader notices.
func (o *out[F]) close() {
	o.mu.Lock()
	o.closed = true
	o.mu.Unlock()
	_ = o.conn.Close() // nothing depends on how it ends
}
