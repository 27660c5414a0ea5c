package bench

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"

	"github.com/weir-ml/weir/internal/security/pki"
)

// echo is the least that a server could do: it reads a request of one length and sends an answer of another one. It is what
// the data plane is compared with, on the same kind of socket.
type echo struct {
	medium          medium
	digest          []byte // of its certificate; nil without TLS
	listener        net.Listener
	request, answer int // bytes
	serving         sync.WaitGroup
}

func startEcho(m medium, request, answer int) (*echo, error) {
	if m.network == "unix" {
		m.address += "-echo"
	}
	listener, err := m.listen()
	if err != nil {
		return nil, err
	}
	var digest []byte
	if m.name == encrypted {
		certificate, of, err := pki.NewBare()
		if err != nil {
			return nil, errors.Join(err, listener.Close())
		}
		digest = of
		listener = tls.NewListener(listener, &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*certificate}})
	}
	e := &echo{digest: digest, medium: m, listener: listener, request: request, answer: answer}
	e.serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return // closed by stop
			}
			e.serving.Go(func() { e.serve(conn) })
		}
	})
	return e, nil
}

// serve ends when the client closes its connection.
func (e *echo) serve(conn net.Conn) {
	defer conn.Close()
	request, answer := make([]byte, e.request), written(e.answer)
	for {
		if _, err := io.ReadFull(conn, request); err != nil {
			return
		}
		if _, err := conn.Write(answer); err != nil {
			return
		}
	}
}

// stop waits until all clients have closed their connections.
func (e *echo) stop() error {
	err := e.listener.Close()
	e.serving.Wait()
	return err
}

// caller is a client of an echo.
type caller struct {
	conn            net.Conn
	request, answer []byte
}

func (e *echo) connect(ctx context.Context) (*caller, error) {
	conn, err := e.medium.dial(ctx, e.listener.Addr().String())
	if err != nil {
		return nil, err
	}
	if e.digest != nil {
		conn = tls.Client(conn, pki.Bare(e.digest))
	}
	return &caller{conn: conn, request: written(e.request), answer: make([]byte, e.answer)}, nil
}

// written returns memory of its own: what was never written is one page of zeros to the system, and copied from the cache.
func written(size int) []byte { return bytes.Repeat([]byte{1}, size) }

// call sends a request and waits for the whole answer.
func (c *caller) call() error {
	_, writeErr := c.conn.Write(c.request)
	_, readErr := io.ReadFull(c.conn, c.answer)
	return errors.Join(writeErr, readErr)
}
