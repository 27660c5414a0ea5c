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

	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/internal/security/pki"
)

// Mux routes connections to gRPC or HTTP, with or without TLS. In all cases the client sends first, and gRPC is
// recognized by the HTTP/2 preface.
type Mux struct {
	net.Listener
	tlsConfig  *tls.Config
	pins       func() pki.Pins // authorities trusted for client certificates
	GRPC, HTTP *protocolListener
	sniffWG    sync.WaitGroup // connections whose protocol is not known yet
}

// http2Preface starts every HTTP/2 connection (RFC 9113, section 3.4) and no HTTP/1 request.
const http2Preface = "PRI "

// helloTimeout bounds the wait for the first bytes of a connection, including the TLS handshake.
const helloTimeout = 20 * time.Second

// New returns a Mux that accepts from listener once Run is called.
func New(listener net.Listener, certs *keyring.Certificates) *Mux {
	// In this ALPN order, browsers negotiate HTTP/1.1, and gRPC clients, which offer only h2, get HTTP/2.
	tlsConfig := pki.Server(certs.GetCertificate, []string{"http/1.1", "h2"})
	return &Mux{Listener: listener, tlsConfig: tlsConfig, pins: certs.Pins, GRPC: newProtocolListener(listener), HTTP: newProtocolListener(listener)}
}

// Run accepts connections until the listener is closed.
func (m *Mux) Run() error {
	defer m.sniffWG.Wait()
	defer m.HTTP.close()
	defer m.GRPC.close()
	for {
		conn, err := m.Accept()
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
		m.sniffWG.Go(func() { m.dispatch(conn) })
	}
}

// dispatch detects the protocol of a connection and delivers it to the matching listener.
func (m *Mux) dispatch(conn net.Conn) {
	err := conn.SetDeadline(time.Now().Add(helloTimeout))
	stop := make(chan struct{})
	defer close(stop)
	go func() {
		select {
		case <-m.GRPC.closed:
			_ = conn.SetReadDeadline(time.Now()) // Unblock sniff.
		case <-stop:
		}
	}()
	accepted, listener, openErr := m.sniff(conn)
	if err = errors.Join(err, openErr, conn.SetDeadline(time.Time{})); err != nil {
		_ = conn.Close() // a port probe, a timeout or a failed handshake
		return
	}
	listener.deliver(accepted)
}

// sniff terminates TLS if the client uses it, and selects the listener for the connection's protocol.
func (m *Mux) sniff(conn net.Conn) (*muxConn, *protocolListener, error) {
	info := ConnInfo{Local: pki.IsLocal(conn)}
	peeked := pki.NewPeeked(conn)
	first, err := peeked.Peek(1)
	if err != nil {
		return nil, nil, err
	}
	if first[0] == pki.HandshakeRecordType {
		tlsConn := tls.Server(peeked, m.tlsConfig)
		if err := tlsConn.Handshake(); err != nil {
			return nil, nil, err
		}
		info.Secure = true
		info.Peer, _ = m.pins().Identify(tlsConn.ConnectionState(), time.Now()) // A client without a cluster certificate needs a token.
		peeked = pki.NewPeeked(tlsConn)
	}
	preface, err := peeked.Peek(len(http2Preface))
	if err != nil {
		return nil, nil, err
	}
	if string(preface) == http2Preface {
		return &muxConn{peeked, info}, m.GRPC, nil
	}
	return &muxConn{peeked, info}, m.HTTP, nil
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

func (l *protocolListener) deliver(conn net.Conn) {
	select {
	case l.conns <- conn:
	case <-l.closed:
		_ = conn.Close() // never used
	}
}

func (l *protocolListener) close() { l.once.Do(func() { close(l.closed) }) }

// Accept implements net.Listener.
func (l *protocolListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. It leaves the shared port open for the other protocol.
func (l *protocolListener) Close() error {
	l.close()
	return nil
}

// Addr implements net.Listener.
func (l *protocolListener) Addr() net.Addr { return l.listener.Addr() }

// ConnInfo describes how a peer connected to the API port.
type ConnInfo struct {
	// Local is set for a peer on this machine, and Secure for a TLS connection.
	Local, Secure bool
	// Peer is the identity in the client certificate, or zero if that is not a cluster certificate.
	Peer pki.Identity
}

// AuthType implements credentials.AuthInfo.
func (ConnInfo) AuthType() string { return "weir" }

// muxConn is a connection with its ConnInfo.
type muxConn struct {
	net.Conn
	ConnInfo
}

type connInfoKey struct{}

// FromContext returns the ConnInfo of a gRPC or HTTP request. The zero value describes an unauthenticated remote peer
// without TLS.
func FromContext(ctx context.Context) ConnInfo {
	if info, ok := ctx.Value(connInfoKey{}).(ConnInfo); ok {
		return info
	}
	if p, ok := peer.FromContext(ctx); ok {
		if info, ok := p.AuthInfo.(ConnInfo); ok {
			return info
		}
	}
	return ConnInfo{}
}

// Credentials passes each connection's ConnInfo to gRPC. It performs no handshake, since Mux has terminated TLS.
type Credentials struct {
	credentials.TransportCredentials
}

func (Credentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if mc, ok := conn.(*muxConn); ok {
		return conn, mc.ConnInfo, nil
	}
	return conn, ConnInfo{}, nil
}

func (Credentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "weir"}
}

func (c Credentials) Clone() credentials.TransportCredentials { return c }

// ConnContext returns a context for the HTTP requests on c, which Mux.HTTP must have accepted.
func ConnContext(ctx context.Context, c net.Conn) context.Context {
	return NewContext(ctx, c.(*muxConn).ConnInfo)
}

// NewContext returns a context from which FromContext returns info.
func NewContext(ctx context.Context, info ConnInfo) context.Context {
	return context.WithValue(ctx, connInfoKey{}, info)
}
