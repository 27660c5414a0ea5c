package transport

import (
	"context"
	"errors"
	"net"
)

// Listener accepts workers by TCP and, if they are on this machine, by a Unix socket.
type Listener struct {
	net.Listener              // for TCP, encrypted if others than this machine can reach it
	unix         net.Listener // nil if there can be none
	certificate  []byte
}

// Listen announces a server on a TCP address, such as "127.0.0.1:0".
func Listen(address string) (*Listener, error) {
	tcp, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	l := &Listener{Listener: tcp}
	if leavesMachine(tcp.Addr()) {
		if l, err = Encrypt(tcp); err != nil {
			return nil, errors.Join(err, tcp.Close())
		}
	}
	l.unix = ListenUnix(tcp.Addr().String())
	return l, nil
}

// Encrypt makes a listener speak TLS, and nothing else.
func Encrypt(listener net.Listener) (l *Listener, err error) {
	l = new(Listener)
	l.Listener, l.certificate, err = secure(listener)
	return l, err
}

// Certificate returns the SHA-256 of the certificate by which workers know the server, and nil if it speaks without TLS.
func (l *Listener) Certificate() []byte { return l.certificate }

// Close ends both.
func (l *Listener) Close() error {
	if l.unix == nil {
		return l.Listener.Close()
	}
	return errors.Join(l.Listener.Close(), l.unix.Close())
}

// all returns a listener and, if it is a Listener, that for this machine.
func all(listener net.Listener) []net.Listener {
	if l, ok := listener.(*Listener); ok && l.unix != nil {
		return []net.Listener{l.Listener, l.unix}
	}
	return []net.Listener{listener}
}

// Dial connects to a process: by its Unix socket if it is on this machine, otherwise by TCP.
func Dial(ctx context.Context, address string) (net.Conn, error) {
	if conn, err := dialUnix(ctx, address); err == nil {
		return conn, nil
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", address)
}
