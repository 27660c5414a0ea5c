package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/mem"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/transport/wire"
)

const (
	// maxMessageBytes matches a size class of gRPC's buffer pool. The next class is 1 MiB, which gRPC zeroes on every
	// use.
	maxMessageBytes = 32 << 10
	maxContentBytes = maxMessageBytes - 4 // tag and length
	// maxStreams limits the streams per connection. It exceeds the number of workers that a proxy should multiplex;
	// beyond it, the proxy opens another connection.
	maxStreams = 1 << 10
)

// messageStream is the part of a gRPC stream that is common to client and server.
type messageStream interface {
	SendMsg(message any) error
	RecvMsg(message any) error
}

// contentCodec is the protobuf codec, extended so that a weirv1.Bytes can be received directly into an io.Writer.
// Gradients and parameters are large, and would otherwise be copied twice.
type contentCodec struct{ encoding.CodecV2 }

func newContentCodec() contentCodec { return contentCodec{encoding.GetCodecV2(proto.Name)} }

// contentTag is field 1 of wire type 2.
const contentTag = 1<<3 | 2

func (c contentCodec) Unmarshal(data mem.BufferSlice, message any) error {
	to, ok := message.(io.Writer)
	if !ok {
		return c.CodecV2.Unmarshal(data, message)
	}
	if data.Len() == 0 {
		return nil // no content
	}
	r := data.Reader()
	defer r.Close()
	tag, _ := r.ReadByte() // cannot fail: data is not empty
	size, err := binary.ReadUvarint(r)
	if err != nil || tag != contentTag || size != uint64(r.Remaining()) {
		return fmt.Errorf("%w: a %d-byte message has unexpected fields", wire.ErrCorrupt, data.Len())
	}
	skip := data.Len() - r.Remaining()
	for _, buffer := range data {
		part := buffer.ReadOnlyData()
		n := min(skip, len(part))
		skip -= n
		part = part[n:]
		if len(part) > 0 {
			if _, err := to.Write(part); err != nil {
				return err
			}
		}
	}
	return nil
}

// streamConn is a net.Conn tunneled through a gRPC stream. Incoming data passes through a pipe, which implements read
// deadlines, because gRPC can cancel a whole stream but not a single receive. Only one goroutine at a time may write or
// set the write deadline.
type streamConn struct {
	net.Conn   // the read end of the pipe
	messages   messageStream
	end        func()      // ends the stream; idempotent
	writeTimer *time.Timer // closes the connection at the write deadline; nil if there is none
	timedOut   atomic.Bool // set when writeTimer has fired
}

func (c *streamConn) Write(b []byte) (written int, err error) {
	for written < len(b) {
		content := b[written:min(written+maxContentBytes, len(b))]
		err := c.messages.SendMsg(&weirv1.Bytes{Content: content}) // copies the content
		if c.timedOut.Load() {
			return written, os.ErrDeadlineExceeded
		}
		if err != nil {
			return written, err
		}
		written += len(content)
	}
	return written, nil
}

// SetWriteDeadline closes the connection at time t, unless the deadline is changed before then.
func (c *streamConn) SetWriteDeadline(t time.Time) error {
	if c.writeTimer != nil {
		c.writeTimer.Stop()
		c.writeTimer = nil
	}
	if !t.IsZero() {
		c.writeTimer = time.AfterFunc(time.Until(t), func() {
			c.timedOut.Store(true)
			_ = c.Close() // The blocked Write reports the timeout.
		})
	}
	return nil
}

// SetDeadline sets both deadlines.
func (c *streamConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// Close ends the stream in both directions.
func (c *streamConn) Close() error {
	err := c.Conn.Close()
	c.end()
	return err
}

// receive copies incoming messages to the write end of the pipe until the stream or the connection ends.
func (c *streamConn) receive(to net.Conn) {
	defer to.Close()
	for c.messages.RecvMsg(to) == nil { // On an error, the reader sees the pipe close.
	}
}

// openStream opens the client side of a stream over conn, and takes ownership of conn.
func openStream(ctx context.Context, conn net.Conn, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	pendingConn := make(chan net.Conn, 1)
	pendingConn <- conn
	client, err := grpc.NewClient(
		"passthrough:///"+address,
		grpc.WithTransportCredentials(insecure.NewCredentials()), // conn already uses TLS if it leaves the machine.
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			select {
			case conn := <-pendingConn:
				return conn, nil
			default:
				return nil, net.ErrClosed // Reconnecting is up to the caller of Open.
			}
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes), grpc.ForceCodecV2(newContentCodec())),
		grpc.WithDisableRetry(), grpc.WithDisableServiceConfig(),
	)
	if err != nil {
		cancel()
		return conn, err
	}
	var wg sync.WaitGroup
	readEnd, writeEnd := net.Pipe()
	c := &streamConn{Conn: readEnd, end: sync.OnceFunc(func() {
		cancel()
		_ = conn.Close() // Otherwise client.Close would wait for a dead server.
		_ = client.Close()
		wg.Wait()
	})}
	if c.messages, err = weirv1.NewFramesClient(client).Carry(ctx); err != nil {
		return c, err
	}
	wg.Go(func() { c.receive(writeEnd) })
	return c, nil
}

// streamService is the server side of the gRPC tunnel.
type streamService struct {
	weirv1.UnimplementedFramesServer
	acceptor *acceptor
}

func newStreamServer(a *acceptor) *grpc.Server {
	g := grpc.NewServer(
		grpc.WaitForHandlers(true), grpc.MaxConcurrentStreams(maxStreams),
		grpc.MaxRecvMsgSize(maxMessageBytes), grpc.ForceServerCodecV2(newContentCodec()),
		grpc.ConnectionTimeout(helloTimeout), grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: helloTimeout}),
	)
	weirv1.RegisterFramesServer(g, &streamService{acceptor: a})
	return g
}

// Carry serves one stream as a connection.
func (s *streamService) Carry(stream weirv1.Frames_CarryServer) error {
	done := make(chan struct{})
	readEnd, writeEnd := net.Pipe()
	c := &streamConn{Conn: readEnd, messages: stream, end: sync.OnceFunc(func() { close(done) })}
	s.acceptor.group.Go(func() error {
		c.receive(writeEnd) // returns after Carry does, which is what unblocks RecvMsg
		return nil
	})
	s.acceptor.group.Go(func() error { return s.acceptor.handle(c) })
	<-done
	return nil
}

// http2Conn replays the consumed preface of a connection. It is also a net.Listener that accepts only this connection.
type http2Conn struct {
	net.Conn
	unread   string // the part of the preface not yet replayed
	accepted bool
	closed   chan struct{}
	once     sync.Once // guards closing closed
}

func (c *http2Conn) Read(b []byte) (int, error) {
	if c.unread == "" {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// Accept returns the connection on the first call. Later calls block until it is closed.
func (c *http2Conn) Accept() (net.Conn, error) {
	if !c.accepted {
		c.accepted = true
		return c, nil
	}
	<-c.closed
	return nil, io.EOF
}

func (c *http2Conn) Addr() net.Addr { return c.LocalAddr() }

func (c *http2Conn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
