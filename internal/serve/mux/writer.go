package mux

import (
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/internal/wait"
)

// writeTimeout is how long a write may block before the peer is considered dead.
const writeTimeout = 20 * time.Second

// frameWriter is the sending side of a connection. Any goroutine may append frames, and one goroutine sends all that
// have accumulated in a single write.
//
// F is the form type of this side's messages.
type frameWriter[F comparable] struct {
	conn net.Conn
	// encode converts a form to its protobuf message.
	encode func(F) proto.Message
	wake   chan struct{} // signaled when there may be data to write

	mu     sync.Mutex   // guards the fields below
	buffer []byte       // complete frames
	large  []*remainder // unsent content of large messages, sent round-robin
	forms  map[F]uint16
	order  []F // forms by index
	next   int // index for the next new form
	closed bool
}

// remainder is the unsent content of a large message.
type remainder struct {
	request uint32
	content []byte
}

func newFrameWriter[F comparable](conn net.Conn, encode func(F) proto.Message) *frameWriter[F] {
	return &frameWriter[F]{conn: conn, encode: encode, wake: make(chan struct{}, 1), forms: make(map[F]uint16)}
}

// sendMessage queues a message whose content is first followed by body. It returns false if the connection is closed. A
// message larger than maxChunkBytes is not copied, so body must not change until it is sent or discarded.
func (o *frameWriter[F]) sendMessage(form F, h header, first string, body []byte) bool {
	h.kind, h.total = frameMessage, uint32(len(first)+len(body))
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.buffer) > maxQueuedBytes { // The peer is not reading.
		o.closed = true
		_ = o.conn.Close() // best effort
	}
	if o.closed {
		return false
	}
	h.form = o.formIndex(form)
	if h.total <= maxChunkBytes {
		h.size = h.total
		o.buffer = append(append(h.append(o.buffer), first...), body...)
	} else {
		h.size = uint32(len(first))
		o.buffer = append(h.append(o.buffer), first...)
		o.large = append(o.large, &remainder{request: h.request, content: body})
	}
	wait.Notify(o.wake)
	return true
}

// discard stops sending a large message, after which its body may be reused.
func (o *frameWriter[F]) discard(request uint32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.large = slices.DeleteFunc(o.large, func(r *remainder) bool { return r.request == request })
}

// sendControl queues a frame without a payload.
func (o *frameWriter[F]) sendControl(kind kind, request uint32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.buffer = (&header{kind: kind, request: request}).append(o.buffer)
	wait.Notify(o.wake)
}

// formIndex returns the index of a form. For a new form, it first queues the frame that defines it. The caller holds
// mu.
func (o *frameWriter[F]) formIndex(form F) uint16 {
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
		panic(err) // sanitize has replaced invalid UTF-8.
	}
	o.buffer = append((&header{kind: frameForm, form: uint16(n), size: uint32(len(content))}).append(o.buffer), content...)
	return uint16(n)
}

// run writes queued frames until a write fails or ended is closed, and then closes the connection.
func (o *frameWriter[F]) run(ended <-chan struct{}) {
	defer o.close()
	var (
		spare  []byte
		chunks []byte
	)
	for {
		select {
		case <-o.wake:
		case <-ended:
			return
		}
		for {
			// Yield so that runnable goroutines can append their frames to this write.
			runtime.Gosched()
			o.mu.Lock()
			o.buffer, spare = spare[:0], o.buffer
			chunks = chunks[:0]
			for _, r := range o.large {
				chunk := r.content[:min(len(r.content), maxChunkBytes)]
				r.content = r.content[len(chunk):]
				chunks = append((&header{kind: frameMore, request: r.request, size: uint32(len(chunk))}).append(chunks), chunk...)
			}
			o.large = slices.DeleteFunc(o.large, func(r *remainder) bool { return len(r.content) == 0 })
			o.mu.Unlock()
			if len(spare)+len(chunks) == 0 {
				break
			}
			_ = o.conn.SetWriteDeadline(time.Now().Add(writeTimeout)) // fails only if the connection is closed
			for _, b := range [][]byte{spare, chunks} {
				if len(b) == 0 {
					continue
				}
				if _, err := o.conn.Write(b); err != nil {
					return
				}
			}
			if cap(spare) > maxRetainedBytes {
				spare = nil
			}
			if cap(chunks) > maxRetainedBytes {
				chunks = nil
			}
		}
	}
}

// maxQueuedBytes bounds the queued small messages. The connection is closed if it is exceeded.
const maxQueuedBytes = 64 << 20

// maxRetainedBytes is the capacity of the largest buffer that is kept for reuse.
const maxRetainedBytes = 1 << 20

// close closes the connection, which also unblocks the reader.
func (o *frameWriter[F]) close() {
	o.mu.Lock()
	o.closed = true
	o.mu.Unlock()
	_ = o.conn.Close() // best effort
}
