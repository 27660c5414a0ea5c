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

// helloTimeout is how long somebody who connects may take to say who he is.
const helloTimeout = 30 * time.Second

// Accept hands every connection to serve, in a goroutine of its own, and returns when ctx or serve ends it all: an error of serve does.
// It closes each connection when serve returns or ctx ends, and the listener.
func Accept(ctx context.Context, listener net.Listener, serve func(ctx context.Context, conn net.Conn) error) error {
	a := &acceptor{serve: serve}
	a.group, a.ctx = errgroup.WithContext(ctx)
	a.streams = newStreamServer(a)
	a.group.Go(func() error {
		<-a.ctx.Done()
		a.streams.Stop()
		return nil
	})
	// This makes Accept return; there is nobody to tell about an error.
	context.AfterFunc(a.ctx, func() { _ = listener.Close() })
	for _, l := range all(listener) {
		a.group.Go(func() error { return a.accept(l) })
	}
	return a.group.Wait()
}

// acceptor is the state of Accept.
type acceptor struct {
	serve   func(ctx context.Context, conn net.Conn) error
	streams *grpc.Server // for those who come by HTTP/2
	group   *errgroup.Group
	ctx     context.Context // of the group, whose goroutines outlive the calls that start them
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
		a.group.Go(func() error { return a.attend(conn) })
	}
}

// attend serves a connection until it ends.
func (a *acceptor) attend(conn net.Conn) error {
	// Closing ends whatever read or write is under way. Its error says nothing new.
	stop := context.AfterFunc(a.ctx, func() { _ = conn.Close() })
	defer func() {
		if stop() {
			_ = conn.Close()
		}
	}()
	http2, err := speaksHTTP2(conn)
	switch {
	case err != nil:
		return nil // It was nobody of ours.
	case http2:
		_ = a.streams.Serve(&http2Conn{Conn: conn, unread: http2Preface, closed: make(chan struct{})}) // as it ends, so do its streams
		return nil
	}
	return a.serve(a.ctx, conn)
}

// Who calls speaks first, so that one port serves both transports: with the preface of HTTP/2 (RFC 9113, section 3.4), or with one of
// ours. That has the same length, and looks enough like a broken request for a proxy to refuse it at once instead of waiting for more.
const (
	framesPreface = "PUSH-PULL * WEIR/1.0\r\n\r\n"
	http2Preface  = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
)

// speaksHTTP2 reads the preface of a connection. Those that cannot have come through a proxy have none.
func speaksHTTP2(conn net.Conn) (bool, error) {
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
