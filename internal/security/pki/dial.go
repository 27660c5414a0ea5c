package pki

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
)

// Dialer connects to machines of a cluster: by TLS with somebody whom the keyring trusts, or in clear on this machine.
type Dialer struct {
	Keys *Keyring
	// Roles are those of which one must answer. Default: Coordinator.
	Roles []Role
	// Protocols are offered to the other side (ALPN).
	Protocols []string
	// Everywhere asks for TLS on this machine, too.
	Everywhere bool
	// Older reports whether the other side may be of a release without TLS. Then it is reached in clear if it speaks none. Default: never.
	Older func() bool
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
	if err != nil || !d.Everywhere && !d.Keys.speaks() && ThisMachine(conn) {
		return conn, err
	}
	secured, err := d.secure(ctx, conn, address)
	if err == nil {
		return secured, nil
	}
	_ = conn.Close() // nobody used it
	if errors.Is(err, ErrStranger) || ctx.Err() != nil || errors.Is(err, os.ErrDeadlineExceeded) || d.Older == nil || !d.Older() {
		if speaksNone(err) {
			err = errors.New("the peer does not use TLS; if it runs an earlier release of Weir, upgrade it first")
		}
		return nil, fmt.Errorf("cannot establish a TLS connection to %s: %w", address, err)
	}
	return dial(ctx, address)
}

// speaksNone reports whether the other side took a greeting by TLS for something else.
func speaksNone(err error) bool {
	var odd tls.RecordHeaderError
	return errors.As(err, &odd) || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
}

func (d Dialer) secure(ctx context.Context, conn net.Conn, address string) (net.Conn, error) {
	pins, err := d.Keys.Pins()
	if err != nil {
		return nil, err
	}
	roles := d.Roles
	if roles == nil {
		roles = []Role{Coordinator}
	}
	config := pins.Client(d.Keys.Own(), d.Protocols, roles...)
	config.ServerName, _, _ = net.SplitHostPort(address) // for those who pass on connections by their names
	secured := tls.Client(conn, config)
	if err := secured.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return secured, nil
}

// ThisMachine reports whether both ends of a connection are on one machine.
func ThisMachine(conn net.Conn) bool {
	if conn.LocalAddr().Network() == "unix" {
		return true
	}
	near, far := hostOf(conn.LocalAddr()), hostOf(conn.RemoteAddr())
	if ip := net.ParseIP(far); ip != nil && ip.IsLoopback() {
		return true
	}
	return near == far
}

func hostOf(address net.Addr) string {
	host, _, err := net.SplitHostPort(address.String())
	if err != nil {
		return address.String()
	}
	host, _, _ = strings.Cut(host, "%") // the zone of a link-local address
	return host
}
