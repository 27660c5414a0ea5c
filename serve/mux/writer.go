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
// F is the template type of this side's messages.
type frameWriter[F comparable] struct {
	conn net.Conn
	// encode converts a template to its protobuf message.
	encode func(F) proto.Message
	wake   chan struct{} // signaled when there may be data to write

	mu        sync.Mutex   // guards the fields below
	buffer    []byte       // complete frames
	large     []*remainder // unsent content of large messages, oldest first
	templates map[F]uint16
	order     []F // templates by index
	next      int // index for the next new template
	closed    bool
}

// remainder is the unsent content of a large message.
type remainder struct {
	request uint32
	content []byte
}

func newFrameWriter[F comparable](conn net.Conn, encode func(F) proto.Message) *frameWriter[F] {
	return &frameWriter[F]{conn: conn, encode: encode, wake: make(chan struct{}, 1), templates: make(map[F]uint16)}
}

// sendMessage queues a message whose content is the prefixes followed by body. It does nothing if the connection is closed.
// A message larger than maxChunkBytes is not copied, so body must not change until it is sent or discarded.
func (fw *frameWriter[F]) sendMessage(template F, h header, body []byte, prefixes ...string) {
	for _, prefix := range prefixes {
		h.size += uint32(len(prefix))
	}
	h.kind, h.total = frameMessage, h.size+uint32(len(body))
	fw.mu.Lock()
	defer fw.mu.Unlock()
	if len(fw.buffer) > maxQueuedBytes { // The peer is not reading.
		fw.closed = true
		_ = fw.conn.Close() // best effort
	}
	if fw.closed {
		return
	}
	h.template = fw.templateIndex(template)
	if h.total <= maxChunkBytes {
		h.size = h.total
	}
	fw.buffer = h.append(fw.buffer)
	for _, prefix := range prefixes {
		fw.buffer = append(fw.buffer, prefix...)
	}
	if h.total <= maxChunkBytes {
		fw.buffer = append(fw.buffer, body...)
	} else {
		fw.large = append(fw.large, &remainder{request: h.request, content: body})
	}
	wait.Notify(fw.wake)
}

// discard stops sending a large message, after which its body may be reused.
func (fw *frameWriter[F]) discard(request uint32) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	fw.large = slices.DeleteFunc(fw.large, func(r *remainder) bool { return r.request == request })
}

// sendControl queues a frame without a payload.
func (fw *frameWriter[F]) sendControl(kind kind, request uint32) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	fw.buffer = (&header{kind: kind, request: request}).append(fw.buffer)
	wait.Notify(fw.wake)
}

// templateIndex returns the index of a template. For a new template, it first queues the frame that defines it. The
// caller holds mu.
func (fw *frameWriter[F]) templateIndex(template F) uint16 {
	if n, known := fw.templates[template]; known {
		return n
	}
	n := fw.next
	if n == len(fw.order) {
		fw.order = append(fw.order, template)
	} else {
		delete(fw.templates, fw.order[n])
		fw.order[n] = template
	}
	fw.next = (n + 1) % maxTemplates
	fw.templates[template] = uint16(n)
	content, err := proto.Marshal(fw.encode(template))
	if err != nil {
		panic(err) // sanitize has replaced invalid UTF-8.
	}
	fw.buffer = append((&header{kind: frameTemplate, template: uint16(n), size: uint32(len(content))}).append(fw.buffer), content...)
	return uint16(n)
}

// run writes queued frames until a write fails or done is closed, and then closes the connection.
func (fw *frameWriter[F]) run(done <-chan struct{}) {
	defer fw.close()
	var (
		spare  []byte
		chunks []byte
	)
	for {
		select {
		case <-fw.wake:
		case <-done:
			return
		}
		for {
			// Yield so that runnable goroutines can append their frames to this write.
			runtime.Gosched()
			fw.mu.Lock()
			fw.buffer, spare = spare[:0], fw.buffer
			chunks = chunks[:0]
			for _, r := range fw.large[:min(len(fw.large), maxInterleaved)] {
				chunk := r.content[:min(len(r.content), maxChunkBytes)]
				r.content = r.content[len(chunk):]
				chunks = append((&header{kind: frameMore, request: r.request, size: uint32(len(chunk))}).append(chunks), chunk...)
			}
			fw.large = slices.DeleteFunc(fw.large, func(r *remainder) bool { return len(r.content) == 0 })
			fw.mu.Unlock()
			if len(spare)+len(chunks) == 0 {
				break
			}
			_ = fw.conn.SetWriteDeadline(time.Now().Add(writeTimeout)) // fails only if the connection is closed
			for _, b := range [][]byte{spare, chunks} {
				if len(b) == 0 {
					continue
				}
				if _, err := fw.conn.Write(b); err != nil {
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

// maxInterleaved is the maximum number of large messages whose chunks are interleaved. Without a limit, no message in a
// backlog would complete until nearly the whole backlog had been sent.
const maxInterleaved = 4

// maxQueuedBytes bounds the queued small messages. The connection is closed if it is exceeded.
const maxQueuedBytes = 64 << 20

// maxRetainedBytes is the capacity of the largest buffer that is kept for reuse.
const maxRetainedBytes = 1 << 20

// close closes the connection, which also unblocks the reader.
func (fw *frameWriter[F]) close() {
	fw.mu.Lock()
	fw.closed = true
	fw.mu.Unlock()
	_ = fw.conn.Close() // best effort
}
