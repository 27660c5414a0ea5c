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
	// maxMessageBytes is the size of buffers that gRPC keeps for reuse. The next larger ones have a mebibyte, which it clears each time.
	maxMessageBytes = 32 << 10
	maxContentBytes = maxMessageBytes - 4 // tag and length
	// maxStreams of one connection are more workers than a proxy should put there; it opens another one.
	maxStreams = 1 << 10
)

// messages is a gRPC stream as either side has it.
type messages interface {
	SendMsg(message any) error
	RecvMsg(message any) error
}

// contentCodec is that of protocol buffers, but a weirv1.Bytes can be received into an io.Writer: gradients and parameters are large,
// and would be copied twice otherwise.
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
	tag, _ := r.ReadByte() // There is one.
	size, err := binary.ReadUvarint(r)
	if err != nil || tag != contentTag || size != uint64(r.Remaining()) {
		return fmt.Errorf("%w: a %d-byte message has unexpected fields", wire.ErrCorrupt, data.Len())
	}
	skip := data.Len() - r.Remaining()
	for _, buffer := range data {
		part := buffer.ReadOnlyData()
		n := min(skip, len(part))
		skip -= n
		if part = part[n:]; len(part) > 0 {
			if _, err := to.Write(part); err != nil {
				return err
			}
		}
	}
	return nil
}

// streamConn is a connection whose bytes travel in a gRPC stream. What arrives passes through a pipe, which has the deadlines for
// reading: gRPC can give up a stream, but not a wait. One goroutine writes at a time, and sets the deadline for that.
type streamConn struct {
	net.Conn // the end of the pipe from which is read
	messages messages
	end      func()      // the stream; may be called again
	overdue  *time.Timer // ends the connection at the deadline for writing; nil without one
	late     atomic.Bool // it has done so
}

func (c *streamConn) Write(b []byte) (written int, err error) {
	for written < len(b) {
		content := b[written:min(written+maxContentBytes, len(b))]
		err := c.messages.SendMsg(&weirv1.Bytes{Content: content}) // copies the content
		if c.late.Load() {
			return written, os.ErrDeadlineExceeded
		}
		if err != nil {
			return written, err
		}
		written += len(content)
	}
	return written, nil
}

// SetWriteDeadline sets the time at which the connection ends, unless another deadline is set before.
func (c *streamConn) SetWriteDeadline(t time.Time) error {
	if c.overdue != nil {
		c.overdue.Stop()
		c.overdue = nil
	}
	if !t.IsZero() {
		c.overdue = time.AfterFunc(time.Until(t), func() {
			c.late.Store(true)
			_ = c.Close() // as it is meant to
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

// receive moves what arrives to the other end of the pipe, until the stream or the connection ends.
func (c *streamConn) receive(to net.Conn) {
	defer to.Close()
	for c.messages.RecvMsg(to) == nil { // Whoever reads sees the end of the pipe.
	}
}

// openStream makes the client's side of a stream over a connection, which is its own from then on.
func openStream(ctx context.Context, conn net.Conn, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	unused := make(chan net.Conn, 1)
	unused <- conn
	client, err := grpc.NewClient(
		"passthrough:///"+address,
		grpc.WithTransportCredentials(insecure.NewCredentials()), // What leaves the machine is encrypted already.
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			select {
			case conn := <-unused:
				return conn, nil
			default:
				return nil, net.ErrClosed // Whoever wants another connection begins anew.
			}
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes), grpc.ForceCodecV2(newContentCodec())),
		grpc.WithDisableRetry(), grpc.WithDisableServiceConfig(),
	)
	if err != nil {
		cancel()
		return conn, err
	}
	var receiving sync.WaitGroup
	near, far := net.Pipe()
	c := &streamConn{Conn: near, end: sync.OnceFunc(func() {
		cancel()
		_ = conn.Close() // Otherwise client would wait for a server that is gone.
		_ = client.Close()
		receiving.Wait()
	})}
	if c.messages, err = weirv1.NewFramesClient(client).Carry(ctx); err != nil {
		return c, err
	}
	receiving.Go(func() { c.receive(far) })
	return c, nil
}

// streamService is the server's side.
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
func (f *streamService) Carry(stream weirv1.Frames_CarryServer) error {
	ended := make(chan struct{})
	near, far := net.Pipe()
	c := &streamConn{Conn: near, messages: stream, end: sync.OnceFunc(func() { close(ended) })}
	f.acceptor.group.Go(func() error {
		c.receive(far) // It ends after this call, since that is what ends Recv.
		return nil
	})
	f.acceptor.group.Go(func() error { return f.acceptor.attend(c) })
	<-ended
	return nil
}

// http2Conn is a connection with its preface, and the listener that accepts no other one.
type http2Conn struct {
	net.Conn
	unread   string // of the preface
	accepted bool
	closed   chan struct{}
	once     sync.Once // for closed
}

func (c *http2Conn) Read(b []byte) (int, error) {
	if c.unread == "" {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// Accept returns the connection, and then waits until that is closed.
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
