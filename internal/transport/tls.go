package transport

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"sync"

	"github.com/weir-ml/weir/internal/security/pki"
)

// Traffic between workers and parameter servers uses TLS 1.3 whenever it leaves the machine. Each server generates a
// self-signed certificate at startup. The coordinators distribute its digest to the gang along with the server's
// address, so no CA is needed. Workers authenticate with the gang's secret; see package paramserver.

// newTLSListener wraps a listener with TLS, and returns the SHA-256 of its new certificate.
func newTLSListener(listener net.Listener) (net.Listener, []byte, error) {
	certificate, digest, err := pki.NewSelfSigned()
	if err != nil {
		return nil, nil, err
	}
	return &tlsListener{Listener: listener, config: &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*certificate}, NextProtos: []string{protocolHTTP2},
	}}, digest, nil
}

// protocolHTTP2 is the ALPN name of HTTP/2, which firewalls look for. Raw frames use no ALPN.
const protocolHTTP2 = "h2"

// newTLSClient wraps conn in a TLS client that accepts only the certificate with the given digest.
func newTLSClient(conn net.Conn, digest []byte, via transport) *tlsConn {
	var protocols []string
	if via == transportGRPC {
		protocols = []string{protocolHTTP2}
	}
	records := newRecordConn(conn)
	return &tlsConn{Conn: tls.Client(records, pki.PinnedClient(digest, protocols...)), records: records}
}

// isExternal reports whether other machines can reach a listener on this address.
func isExternal(address net.Addr) bool {
	tcp, ok := address.(*net.TCPAddr)
	return !ok || !tcp.IP.IsLoopback()
}

type tlsListener struct {
	net.Listener
	config *tls.Config
}

func (l *tlsListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	records := newRecordConn(conn)
	return &tlsConn{Conn: tls.Server(records, l.config), records: records}, nil
}

// tlsConn is a TLS connection that batches its records. Plain crypto/tls makes a system call at each end for every 16
// KiB, and wakes the peer just as often.
type tlsConn struct {
	*tls.Conn
	records *recordConn
}

// Write writes all of b before it returns.
func (c *tlsConn) Write(b []byte) (int, error) {
	if err := c.Handshake(); err != nil { // The handshake waits for replies, so it must not be batched.
		return 0, err
	}
	c.records.startBatch()
	n, err := c.Conn.Write(b)
	if sendErr := c.records.endBatch(); err == nil && sendErr != nil {
		return 0, sendErr // The number of bytes written is unknown.
	}
	return n, err
}

// writeAll writes several buffers as one batch.
func (c *tlsConn) writeAll(buffers [][]byte) error {
	err := c.Handshake()
	if err != nil {
		return err
	}
	c.records.startBatch()
	for _, buf := range buffers {
		if _, err = c.Conn.Write(buf); err != nil {
			break
		}
	}
	sendErr := c.records.endBatch()
	if err == nil {
		err = sendErr
	}
	return err
}

// tryWrite encrypts b and sends as much as possible without blocking. It returns the number of bytes consumed, and
// whether some of them are still buffered.
func (c *tlsConn) tryWrite(b []byte) (n int, hasPending bool) {
	if len(b) > batchBytes/2 { // too large to buffer
		return 0, false
	}
	c.records.startBatch()
	n, err := c.Conn.Write(b)
	if err != nil {
		return 0, true // The blocking write of the remainder reports the error.
	}
	return n, c.records.tryEndBatch()
}

// Close interrupts any I/O in progress, as it does without TLS.
func (c *tlsConn) Close() error {
	if !c.records.mu.TryLock() { // A write is in progress and may block forever, so skip the close_notify alert.
		return c.records.Conn.Close()
	}
	c.records.mu.Unlock()
	return c.Conn.Close()
}

const (
	// batchBytes is the size at which a batch of records is flushed. Larger batches would leave the peer idle.
	batchBytes = 128 << 10
	// readAheadBytes is the size of the read buffer.
	readAheadBytes = 64 << 10
)

// batchPool lends batch buffers to connections while they write. A server has many connections, and most are idle.
var batchPool = sync.Pool{New: func() any {
	b := make([]byte, 0, batchBytes+32<<10) // plus one record
	return &b
}}

// recordConn is the connection underneath TLS. It buffers reads and batches the records written.
type recordConn struct {
	net.Conn
	r *bufio.Reader
	w io.Writer

	mu       sync.Mutex // guards the fields below, and writing
	socket   *socket    // for nonblocking writes to Conn; nil if unsupported
	batching bool
	batch    []byte
	pooled   *[]byte // pooled backing array of batch; nil while nothing is buffered
}

func newRecordConn(conn net.Conn) *recordConn {
	direct := Direct(conn)
	return &recordConn{Conn: conn, r: bufio.NewReaderSize(direct, readAheadBytes), w: direct, socket: newSocket(conn)}
}

func (r *recordConn) Read(b []byte) (int, error) { return r.r.Read(b) }

// Write sends a record, or adds it to the current batch.
func (r *recordConn) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.batching && len(r.batch) == 0 {
		return r.w.Write(b)
	}
	r.batch = append(r.batch, b...)
	if r.batching && len(r.batch) < batchBytes {
		return len(b), nil
	}
	return len(b), r.flush()
}

func (r *recordConn) startBatch() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.batching = true
	if r.pooled == nil {
		r.pooled = batchPool.Get().(*[]byte)
		r.batch = (*r.pooled)[:0]
	}
}

// endBatch stops batching and sends the buffered records.
func (r *recordConn) endBatch() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.batching = false
	defer r.releaseBuffer()
	return r.flush()
}

// tryEndBatch is like endBatch, but does not block. It reports whether data is still buffered.
func (r *recordConn) tryEndBatch() (left bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.batching = false
	defer r.releaseBuffer()
	r.batch = r.batch[:copy(r.batch, r.batch[r.socket.tryWrite(r.batch):])]
	return len(r.batch) > 0
}

// releaseBuffer returns the batch buffer to the pool if it is empty.
func (r *recordConn) releaseBuffer() {
	if len(r.batch) == 0 && r.pooled != nil {
		*r.pooled = r.batch
		batchPool.Put(r.pooled)
		r.batch, r.pooled = nil, nil
	}
}

func (r *recordConn) flush() error {
	if len(r.batch) == 0 {
		return nil
	}
	_, err := r.w.Write(r.batch)
	r.batch = r.batch[:0]
	return err
}
