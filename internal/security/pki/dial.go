package pki

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"time"
)

// Dialer connects to the machines of a cluster. It uses TLS verified against the keyring, except that local connections
// may be plaintext.
type Dialer struct {
	Keys *Keyring
	// Roles lists the acceptable roles of the peer. Default: Coordinator.
	Roles []Role
	// Protocols are offered to the peer through ALPN.
	Protocols []string
	// AlwaysTLS requires TLS for local connections too.
	AlwaysTLS bool
	// AllowPlaintext reports whether the peer may have no certificate. If so, a failed handshake falls back to
	// plaintext. Default: never.
	AllowPlaintext func() bool
	// Dial opens connections. Default: TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// Connect opens a connection to host:port.
func (d Dialer) Connect(ctx context.Context, address string) (net.Conn, error) {
	dial := d.Dial
	if dial == nil {
		dial = func(ctx context.Context, address string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", address)
		}
	}
	conn, err := dial(ctx, address)
	if err != nil || (!d.AlwaysTLS && !d.Keys.requiresTLS() && IsLocal(conn)) {
		return conn, err
	}
	tlsConn, err := d.handshake(ctx, conn, address)
	if err == nil {
		return tlsConn, nil
	}
	_ = conn.Close() // the handshake error takes precedence
	isRefused := errors.Is(err, ErrUntrusted) || errors.Is(err, ErrNotValidNow)
	if isRefused || ctx.Err() != nil || errors.Is(err, os.ErrDeadlineExceeded) || d.AllowPlaintext == nil || !d.AllowPlaintext() {
		if isPlaintextPeer(err) {
			err = errors.New("the peer is stopping or does not use TLS; if it runs a release of Weir before 1.3.0, stop and upgrade it")
		}
		return nil, fmt.Errorf("cannot establish a TLS connection to %s: %w", address, err)
	}
	return dial(ctx, address)
}

// isPlaintextPeer reports whether a handshake error suggests that the peer does not use TLS.
func isPlaintextPeer(err error) bool {
	var recordErr tls.RecordHeaderError
	return errors.As(err, &recordErr) || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
}

func (d Dialer) handshake(ctx context.Context, conn net.Conn, address string) (net.Conn, error) {
	pins, err := d.Keys.Pins()
	if err != nil {
		return nil, err
	}
	roles := d.Roles
	if roles == nil {
		roles = []Role{Coordinator}
	}
	config := pins.Client(d.Keys.Certificate(), d.Protocols, roles...)
	config.ServerName, _, _ = net.SplitHostPort(address) // for proxies that route by SNI
	tlsConn := tls.Client(conn, config)
	if err := tlsConn.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return tlsConn, nil
}

// IsLocal reports whether both ends of a connection are on this machine.
func IsLocal(conn net.Conn) bool {
	if conn.LocalAddr().Network() == "unix" {
		return true
	}
	local, remote := hostOf(conn.LocalAddr()), hostOf(conn.RemoteAddr())
	if ip := net.ParseIP(remote); ip != nil && ip.IsLoopback() {
		return true
	}
	return local == remote
}

func hostOf(address net.Addr) string {
	host, _, err := net.SplitHostPort(address.String())
	if err != nil {
		return address.String()
	}
	host, _, _ = strings.Cut(host, "%") // Strip the zone of a link-local address.
	return host
}

// FetchAuthority connects to a coordinator of an unknown cluster and returns the digest of its CA. If the system's root
// CAs verify the certificate, as for a public host name, it reports systemTrusted instead. Otherwise the user must
// confirm the digest before anything is sent to that address (trust on first use).
func FetchAuthority(ctx context.Context, address string) (authority Digest, systemTrusted bool, err error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return "", false, err
	}
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: host, NextProtos: []string{"http/1.1"},
		// Nothing is sent over this connection.
		InsecureSkipVerify: true,
	}
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
	if err != nil {
		return "", false, fmt.Errorf("cannot establish a TLS connection to %s: %w", address, err)
	}
	defer conn.Close()
	state := conn.(*tls.Conn).ConnectionState()
	intermediates := x509.NewCertPool()
	for _, certificate := range state.PeerCertificates[1:] {
		intermediates.AddCert(certificate)
	}
	if _, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{DNSName: host, Intermediates: intermediates}); err == nil {
		return "", true, nil
	}
	for _, certificate := range state.PeerCertificates[1:] {
		digest := digestOf(certificate.RawSubjectPublicKeyInfo)
		if peer, err := (Pins{digest}).Identify(state, time.Now()); err == nil && peer.Role == Coordinator {
			return digest, false, nil
		}
	}
	return "", false, fmt.Errorf("%s: %w", address, ErrUntrusted)
}
