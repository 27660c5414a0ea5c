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

// echoServer is a minimal server that reads fixed-size requests and sends fixed-size responses. It is the reference for
// the data plane on the same kind of socket.
type echoServer struct {
	medium            medium
	digest            []byte // certificate digest; nil without TLS
	listener          net.Listener
	request, response int // bytes
	wg                sync.WaitGroup
}

func startEcho(m medium, request, response int) (*echoServer, error) {
	if m.network == "unix" {
		m.address += "-echo"
	}
	listener, err := m.listen()
	if err != nil {
		return nil, err
	}
	var digest []byte
	if m.name == encrypted {
		certificate, fingerprint, err := pki.NewSelfSigned()
		if err != nil {
			return nil, errors.Join(err, listener.Close())
		}
		digest = fingerprint
		listener = tls.NewListener(listener, &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{*certificate}})
	}
	e := &echoServer{digest: digest, medium: m, listener: listener, request: request, response: response}
	e.wg.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return // closed by stop
			}
			e.wg.Go(func() { e.serve(conn) })
		}
	})
	return e, nil
}

// serve handles one connection until the client closes it.
func (e *echoServer) serve(conn net.Conn) {
	defer conn.Close()
	request, response := make([]byte, e.request), touchedBuffer(e.response)
	for {
		if _, err := io.ReadFull(conn, request); err != nil {
			return
		}
		if _, err := conn.Write(response); err != nil {
			return
		}
	}
}

// stop closes the listener and waits until all clients have disconnected.
func (e *echoServer) stop() error {
	err := e.listener.Close()
	e.wg.Wait()
	return err
}

// echoClient is a client of an echo server.
type echoClient struct {
	conn              net.Conn
	request, response []byte
}

func (e *echoServer) connect(ctx context.Context) (*echoClient, error) {
	conn, err := e.medium.dial(ctx, e.listener.Addr().String())
	if err != nil {
		return nil, err
	}
	if e.digest != nil {
		conn = tls.Client(conn, pki.PinnedClient(e.digest))
	}
	return &echoClient{conn: conn, request: touchedBuffer(e.request), response: make([]byte, e.response)}, nil
}

// touchedBuffer returns a buffer that is backed by real pages. Untouched memory maps to a single zero page, which would
// always be copied from the cache.
func touchedBuffer(size int) []byte { return bytes.Repeat([]byte{1}, size) }

// call sends a request and reads the whole response.
func (c *echoClient) call() error {
	_, writeErr := c.conn.Write(c.request)
	_, readErr := io.ReadFull(c.conn, c.response)
	return errors.Join(writeErr, readErr)
}
