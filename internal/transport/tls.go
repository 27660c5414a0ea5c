package transport

import (
	"bufio"
	"crypto/tls"
	"net"
	"sync"

	"github.com/weir-ml/weir/internal/security/pki"
)

// What workers and servers say to each other is encrypted by TLS 1.3 wherever it leaves the machine. Each server has a certificate of
// its own, made when it starts. The coordinators hand its digest to the gang with the server's address, so no authority is needed;
// workers show who they are by the secret of the gang, see package paramserver.

// secure makes a listener speak TLS. It returns the SHA-256 of the certificate.
func secure(listener net.Listener) (net.Listener, []byte, error) {
	certificate, digest, err := pki.NewBare()
	if err != nil {
		return nil, nil, err
	}
	return &tlsListener{Listener: listener, config: &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*certificate}, NextProtos: []string{protocolHTTP2},
	}}, digest, nil
}

// protocolHTTP2 is the name of HTTP/2 in a TLS handshake, where firewalls look for it. Frames have none.
const protocolHTTP2 = "h2"

// encrypted encrypts a connection to the server whose certificate has this digest, and to no other.
func encrypted(conn net.Conn, digest []byte, by transport) *tlsConn {
	var protocols []string
	if by == streamed {
		protocols = []string{protocolHTTP2}
	}
	below := newRecords(conn)
	return &tlsConn{Conn: tls.Client(below, pki.Bare(digest, protocols...)), below: below}
}

// leavesMachine reports whether others can reach a listener on this address.
func leavesMachine(address net.Addr) bool {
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
	below := newRecords(conn)
	return &tlsConn{Conn: tls.Server(below, l.config), below: below}, nil
}

// tlsConn is a TLS connection whose records travel together. By itself crypto/tls needs a system call at either end for each 16 KiB, and
// wakes the other end as often.
type tlsConn struct {
	*tls.Conn
	below *records
}

// Write writes all of b before it returns.
func (c *tlsConn) Write(b []byte) (int, error) {
	if err := c.Handshake(); err != nil { // It waits for answers, so nothing may be held.
		return 0, err
	}
	c.below.hold()
	n, err := c.Conn.Write(b)
	if sendErr := c.below.send(); err == nil && sendErr != nil {
		return 0, sendErr // how much has arrived is not known
	}
	return n, err
}

// writeAll writes several pieces together.
func (c *tlsConn) writeAll(pieces [][]byte) error {
	err := c.Handshake()
	if err != nil {
		return err
	}
	c.below.hold()
	for _, piece := range pieces {
		if _, err = c.Conn.Write(piece); err != nil {
			break
		}
	}
	if sendErr := c.below.send(); err == nil {
		err = sendErr
	}
	return err
}

// tryWrite encrypts b and sends as much of it as there is room for. It returns how much it has taken, and whether some of that is left.
func (c *tlsConn) tryWrite(b []byte) (n int, left bool) {
	if len(b) > heldBytes/2 { // more than is held
		return 0, false
	}
	c.below.hold()
	n, err := c.Conn.Write(b)
	if err != nil {
		return 0, true // Whoever writes the rest meets the error.
	}
	return n, c.below.trySend()
}

// Close ends whatever is under way, as it does without TLS.
func (c *tlsConn) Close() error {
	if !c.below.mu.TryLock() { // Something is being written, and may never be read: there is nobody to say goodbye to.
		return c.below.Conn.Close()
	}
	c.below.mu.Unlock()
	return c.Conn.Close()
}

const (
	// heldBytes of records are worth a system call. More would let the other end wait for work.
	heldBytes = 128 << 10
	// aheadBytes are read at once, if they are there.
	aheadBytes = 64 << 10
)

// heldMemory is for those connections that are being written to: a server has many, and most of them rest.
var heldMemory = sync.Pool{New: func() any {
	b := make([]byte, 0, heldBytes+32<<10) // and one record
	return &b
}}

// records is the connection below TLS.
type records struct {
	net.Conn
	r *bufio.Reader

	mu      sync.Mutex // guards the fields below, and writing
	socket  *socket    // of Conn; nil if it is none of the system's
	holding bool
	held    []byte
	memory  *[]byte // of held; nil while nothing is
}

func newRecords(conn net.Conn) *records {
	return &records{Conn: conn, r: bufio.NewReaderSize(conn, aheadBytes), socket: newSocket(conn)}
}

func (r *records) Read(b []byte) (int, error) { return r.r.Read(b) }

// Write sends a record, or keeps it until send is called.
func (r *records) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.holding && len(r.held) == 0 {
		return r.Conn.Write(b)
	}
	r.held = append(r.held, b...)
	if r.holding && len(r.held) < heldBytes {
		return len(b), nil
	}
	return len(b), r.flush()
}

func (r *records) hold() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holding = true
	if r.memory == nil {
		r.memory = heldMemory.Get().(*[]byte)
		r.held = (*r.memory)[:0]
	}
}

// send sends what is held.
func (r *records) send() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holding = false
	defer r.rest()
	return r.flush()
}

// trySend sends what there is room for, and reports whether something is left.
func (r *records) trySend() (left bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.holding = false
	defer r.rest()
	r.held = r.held[:copy(r.held, r.held[r.socket.tryWrite(r.held):])]
	return len(r.held) > 0
}

// rest gives back the memory if nothing is held.
func (r *records) rest() {
	if len(r.held) == 0 && r.memory != nil {
		*r.memory = r.held
		heldMemory.Put(r.memory)
		r.held, r.memory = nil, nil
	}
}

func (r *records) flush() error {
	if len(r.held) == 0 {
		return nil
	}
	_, err := r.Conn.Write(r.held)
	r.held = r.held[:0]
	return err
}
