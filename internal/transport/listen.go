package transport

import (
	"context"
	"errors"
	"net"
)

// Listener accepts workers over TCP, and local workers over a Unix socket.
type Listener struct {
	net.Listener              // TCP, with TLS unless it listens on loopback
	unix         net.Listener // nil if unavailable
	certificate  []byte
}

// Listen listens on a TCP address, such as "127.0.0.1:0", and on the matching Unix socket.
func Listen(address string) (*Listener, error) {
	tcp, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	l := &Listener{Listener: tcp}
	if isExternal(tcp.Addr()) {
		if l, err = Encrypt(tcp); err != nil {
			return nil, errors.Join(err, tcp.Close())
		}
	}
	l.unix = ListenUnix(tcp.Addr().String())
	return l, nil
}

// Encrypt wraps a listener so that it accepts only TLS.
func Encrypt(listener net.Listener) (l *Listener, err error) {
	l = new(Listener)
	l.Listener, l.certificate, err = newTLSListener(listener)
	return l, err
}

// Certificate returns the SHA-256 of the server's certificate, which workers pin, or nil if the listener does not use
// TLS.
func (l *Listener) Certificate() []byte { return l.certificate }

// Close closes both the TCP and the Unix listener.
func (l *Listener) Close() error {
	if l.unix == nil {
		return l.Listener.Close()
	}
	return errors.Join(l.Listener.Close(), l.unix.Close())
}

// allListeners returns the TCP and Unix listeners of a Listener, or any other listener alone.
func allListeners(listener net.Listener) []net.Listener {
	if l, ok := listener.(*Listener); ok && l.unix != nil {
		return []net.Listener{l.Listener, l.unix}
	}
	return []net.Listener{listener}
}

// Dial connects to a process over its Unix socket if it is on this machine, and otherwise over TCP.
func Dial(ctx context.Context, address string) (net.Conn, error) {
	if conn, err := DialUnix(ctx, address); err == nil {
		return conn, nil
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", address)
}
