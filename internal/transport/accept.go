package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
)

// helloTimeout is how long a client has to identify itself after connecting.
const helloTimeout = 30 * time.Second

// Accept calls serve in a new goroutine for every connection. It returns when ctx is done or serve returns an error.
// Each connection is closed when serve returns or ctx is done, and the listener is closed on return.
func Accept(ctx context.Context, listener net.Listener, serve func(ctx context.Context, conn net.Conn) error) error {
	a := &acceptor{serve: serve}
	a.group, a.ctx = errgroup.WithContext(ctx)
	a.grpcServer = newStreamServer(a)
	a.group.Go(func() error {
		<-a.ctx.Done()
		a.grpcServer.Stop()
		return nil
	})
	// Closing the listener unblocks accept. Its error is irrelevant during shutdown.
	context.AfterFunc(a.ctx, func() { _ = listener.Close() })
	for _, l := range allListeners(listener) {
		a.group.Go(func() error { return a.accept(l) })
	}
	return a.group.Wait()
}

// acceptor holds the state of an Accept call.
type acceptor struct {
	serve      func(ctx context.Context, conn net.Conn) error
	grpcServer *grpc.Server // serves clients that use HTTP/2
	group      *errgroup.Group
	ctx        context.Context // the group's context; its goroutines outlive the calls that start them
}

func (a *acceptor) accept(listener net.Listener) error {
	for {
		conn, err := listener.Accept()
		if err != nil {
			if a.ctx.Err() != nil {
				return context.Cause(a.ctx)
			}
			return fmt.Errorf("accept connections: %w", err)
		}
		a.group.Go(func() error { return a.handle(conn) })
	}
}

// handle serves a connection until it ends.
func (a *acceptor) handle(conn net.Conn) error {
	// Closing interrupts any read or write in progress. Its error is redundant.
	stop := context.AfterFunc(a.ctx, func() { _ = conn.Close() })
	defer func() {
		if stop() {
			_ = conn.Close()
		}
	}()
	isHTTP2, err := sniffHTTP2(conn)
	switch {
	case err != nil:
		return nil // not a Weir client
	case isHTTP2:
		// Serve returns when the connection, and with it every stream, has ended.
		_ = a.grpcServer.Serve(&http2Conn{Conn: conn, unread: http2Preface, closed: make(chan struct{})})
		return nil
	}
	return a.serve(a.ctx, conn)
}

// The client sends a preface first, so that one port can serve both transports: either the HTTP/2 preface (RFC 9113,
// section 3.4) or Weir's. Weir's has the same length, and resembles a malformed request closely enough that a proxy
// rejects it immediately instead of waiting for more data.
const (
	framesPreface = "PUSH-PULL * WEIR/1.0\r\n\r\n"
	http2Preface  = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
)

// sniffHTTP2 reads a connection's preface and reports whether it is that of HTTP/2. Unix sockets and gRPC streams need
// no protocol detection and have no preface.
func sniffHTTP2(conn net.Conn) (bool, error) {
	switch conn.(type) {
	case *net.UnixConn, *streamConn:
		return false, nil
	}
	preface := make([]byte, len(framesPreface))
	if err := conn.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return false, err
	}
	if _, err := io.ReadFull(conn, preface); err != nil {
		return false, err
	}
	switch string(preface) {
	case framesPreface:
		return false, nil
	case http2Preface:
		return true, conn.SetDeadline(time.Time{})
	}
	return false, errors.New("the peer uses neither the frame protocol nor HTTP/2")
}
