// Package portmux serves gRPC and HTTP, each with and without TLS, on one port.
//
// Mux inspects the first bytes of each connection, terminates TLS, and passes the connection to one of two listeners. It
// records in a ConnInfo how the peer connected, which handlers of either protocol read with FromContext.
package portmux

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/weir-ml/weir/coordinator/internal/keyring"
	"github.com/weir-ml/weir/internal/security/pki"
)

// Mux lets gRPC and HTTP share a port, by TLS and in clear: whoever connects speaks first, and gRPC begins with the preface of HTTP/2.
type Mux struct {
	net.Listener
	tlsConfig  *tls.Config
	pins       func() pki.Pins // whose certificates say who calls
	GRPC, HTTP *protocolListener
	opening    sync.WaitGroup // connections whose first bytes have not come
}

// http2Preface begins every connection of HTTP/2 (RFC 9113, section 3.4). No request of HTTP/1 begins so.
const http2Preface = "PRI "

// helloTimeout is how long a connection may stay silent at first.
const helloTimeout = 20 * time.Second

// New returns a Mux that accepts from listener once Run is called.
func New(listener net.Listener, certs *keyring.Certificates) *Mux {
	// Browsers take the first protocol, clients of gRPC know the second one alone.
	secure := pki.Server(certs.GetCertificate, []string{"http/1.1", "h2"})
	return &Mux{Listener: listener, tlsConfig: secure, pins: certs.Pins, GRPC: newProtocolListener(listener), HTTP: newProtocolListener(listener)}
}

// Run takes connections until the listener is closed.
func (d *Mux) Run() error {
	defer d.opening.Wait()
	defer d.HTTP.close()
	defer d.GRPC.close()
	for {
		conn, err := d.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return nil
			}
			if temporary, ok := err.(interface{ Temporary() bool }); ok && temporary.Temporary() { //nolint:staticcheck // as net/http does
				time.Sleep(5 * time.Millisecond)
				continue
			}
			return err
		}
		d.opening.Go(func() { d.dispatch(conn) })
	}
}

// dispatch waits for the first bytes of a connection and passes it on.
func (d *Mux) dispatch(conn net.Conn) {
	err := conn.SetDeadline(time.Now().Add(helloTimeout))
	stop := make(chan struct{})
	defer close(stop)
	go func() {
		select {
		case <-d.GRPC.closed:
			_ = conn.SetReadDeadline(time.Now()) // ends the wait below
		case <-stop:
		}
	}()
	accepted, listener, openErr := d.sniff(conn)
	if err = errors.Join(err, openErr, conn.SetDeadline(time.Time{})); err != nil {
		_ = conn.Close() // it came to see whether somebody listens, is silent, or does not trust us
		return
	}
	listener.deliver(accepted)
}

// sniff finds out what a connection speaks.
func (d *Mux) sniff(conn net.Conn) (*muxConn, *protocolListener, error) {
	how := ConnInfo{Local: pki.ThisMachine(conn)}
	peeked := pki.NewPeeked(conn)
	first, err := peeked.Peek(1)
	if err != nil {
		return nil, nil, err
	}
	if first[0] == pki.StartsTLS {
		secured := tls.Server(peeked, d.tlsConfig)
		if err := secured.Handshake(); err != nil {
			return nil, nil, err
		}
		how.Secure = true
		how.Peer, _ = d.pins().Identify(secured.ConnectionState(), time.Now()) // whoever has no certificate of ours needs a token
		peeked = pki.NewPeeked(secured)
	}
	preface, err := peeked.Peek(len(http2Preface))
	if err != nil {
		return nil, nil, err
	}
	if string(preface) == http2Preface {
		return &muxConn{peeked, how}, d.GRPC, nil
	}
	return &muxConn{peeked, how}, d.HTTP, nil
}

// protocolListener is the listener of one protocol.
type protocolListener struct {
	listener net.Listener
	conns    chan net.Conn
	closed   chan struct{}
	once     sync.Once
}

func newProtocolListener(listener net.Listener) *protocolListener {
	return &protocolListener{listener: listener, conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (e *protocolListener) deliver(conn net.Conn) {
	select {
	case e.conns <- conn:
	case <-e.closed:
		_ = conn.Close() // nobody used it
	}
}

func (e *protocolListener) close() { e.once.Do(func() { close(e.closed) }) }

// Accept implements net.Listener.
func (e *protocolListener) Accept() (net.Conn, error) {
	select {
	case conn := <-e.conns:
		return conn, nil
	case <-e.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. It closes the port: the protocols come and go together.
func (e *protocolListener) Close() error {
	e.close()
	return e.listener.Close()
}

// Addr implements net.Listener.
func (e *protocolListener) Addr() net.Addr { return e.listener.Addr() }

// ConnInfo is how somebody has come to the port for people and agents.
type ConnInfo struct {
	// Local is set for callers on this machine, and secure for connections by TLS.
	Local, Secure bool
	// Peer is the holder of the certificate that was shown; empty without one of this cluster.
	Peer pki.Identity
}

// AuthType implements credentials.AuthInfo.
func (ConnInfo) AuthType() string { return "weir" }

// muxConn is a connection with its arrival.
type muxConn struct {
	net.Conn
	ConnInfo
}

type connInfoKey struct{}

// FromContext returns how a call has come, be it by gRPC or by HTTP. The zero value is that of a stranger in clear.
func FromContext(ctx context.Context) ConnInfo {
	if a, ok := ctx.Value(connInfoKey{}).(ConnInfo); ok {
		return a
	}
	if p, ok := peer.FromContext(ctx); ok {
		if a, ok := p.AuthInfo.(ConnInfo); ok {
			return a
		}
	}
	return ConnInfo{}
}

// Credentials lets gRPC know how its connections have come. The doorway has seen to their safety.
type Credentials struct {
	credentials.TransportCredentials
}

func (Credentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if g, ok := conn.(*muxConn); ok {
		return conn, g.ConnInfo, nil
	}
	return conn, ConnInfo{}, nil
}

func (Credentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "weir"}
}

func (a Credentials) Clone() credentials.TransportCredentials { return a }

// ConnContext returns a context for the HTTP requests on c, which Mux.HTTP must have accepted.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	return NewContext(ctx, c.(*muxConn).ConnInfo)
}

// NewContext returns a context from which FromContext returns info.
func NewContext(ctx context.Context, info ConnInfo) context.Context {
	return context.WithValue(ctx, connInfoKey{}, info)
}
