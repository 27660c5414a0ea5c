package front

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/internal/grpcstatus"
	"github.com/weir-ml/weir/serve/mux"
	"github.com/weir-ml/weir/serve/requestid"
)

// This file implements the gRPC wire protocol directly. The gRPC library reads a whole message before the server can
// reject it for lack of memory, and decodes messages that only need forwarding. See
// https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md.

const (
	inferenceService = "/inference.GRPCInferenceService/"
	healthService    = "/grpc.health.v1.Health/"
	acceptedCodings  = "identity,gzip,deflate"
	prefixBytes      = 5 // compression flag and message length
	// minCompressedBytes is the smallest message size at which compression saves more than it costs.
	minCompressedBytes = 1024
)

func isGRPC(r *http.Request) bool {
	return r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc")
}

// grpcCall is one unary or streaming RPC.
type grpcCall struct {
	server   *Server
	w        http.ResponseWriter
	r        *http.Request
	encoding string // compression of the request messages
	// identity is the authenticated client. See protocol.Request.
	identity *protocol.Visitor
	// requestID is shared by all messages of a stream.
	requestID string
}

func (s *Server) serveGRPC(w http.ResponseWriter, r *http.Request) {
	c := &grpcCall{server: s, w: w, r: r, encoding: strings.ToLower(r.Header.Get("Grpc-Encoding"))}
	c.requestID = requestid.OrNew(r.Header.Get(requestid.Header))
	header := w.Header()
	header.Set(requestid.Header, c.requestID)
	if s.isClosing() {
		header.Set("Connection", "close") // Ask the client to reconnect.
	}
	header.Set("Content-Type", "application/grpc")
	header.Set("Grpc-Accept-Encoding", acceptedCodings)
	var rejection *protocol.Answer
	if c.identity, rejection = s.admitRequest(r); rejection != nil {
		c.finish(grpcstatus.Of(rejection.Code), mux.ErrorMessage(rejection))
		return
	}
	ctx := r.Context()
	if text := r.Header.Get("Grpc-Timeout"); text != "" {
		timeout, err := parseTimeout(text)
		if err != nil {
			c.finish(codes.InvalidArgument, err.Error())
			return
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	if method, matched := strings.CutPrefix(r.URL.Path, inferenceService); matched && method == "ModelStreamInfer" {
		c.stream(ctx)
	} else if matched {
		c.unary(ctx, method)
	} else if method, matched := strings.CutPrefix(r.URL.Path, healthService); matched {
		c.health(ctx, method)
	} else {
		c.finish(codes.Unimplemented, "unknown service at "+r.URL.Path)
	}
}

// unary handles an RPC with one request and one response.
func (c *grpcCall) unary(ctx context.Context, method string) {
	message, release, rejection := c.receive()
	defer release()
	if rejection != nil {
		c.finish(grpcstatus.Of(rejection.Code), rejection.Message)
		return
	}
	r, a := c.handle(ctx, method, message)
	if method == "ModelReady" && (a.Code == http.StatusNotFound || a.Code == http.StatusServiceUnavailable) {
		// HTTP reports readiness by status code. gRPC uses the ready field, which is false in an empty message.
		if c.send(nil) == nil {
			c.finish(codes.OK, "")
		}
		return
	}
	if a.Code >= http.StatusBadRequest {
		if a.RetryAfter > 0 {
			c.w.Header().Set("Retry-After", strconv.Itoa(a.RetryAfter))
		}
		c.finish(grpcstatus.Of(a.Code), mux.ErrorMessage(a))
		return
	}
	setVersionHeaders(c.w.Header().Set, r)
	if c.send(a.Body) == nil {
		c.finish(codes.OK, "")
	}
}

// handle passes a message to the server's handler.
func (c *grpcCall) handle(ctx context.Context, method string, message []byte) (*protocol.Request, *protocol.Answer) {
	r := &protocol.Request{Protocol: protocol.GRPC, Method: http.MethodPost, Path: method, Key: c.r.Header.Get(HeaderKey), Body: message, Visitor: c.identity}
	r.Header.JSONBytes, r.RequestID, r.Trace = -1, c.requestID, traceContext(c.r.Header)
	if strings.HasPrefix(method, "Model") {
		var err error
		if r.Deployment, r.Named, err = readNames(message); err != nil {
			return r, protocol.Errorf(http.StatusBadRequest, "invalid message: %v", err).Response()
		}
	}
	ctx, cancel := context.WithTimeout(ctx, c.server.cfg.ResponseTimeout)
	defer cancel()
	return r, c.server.answer(ctx, r, c.r.TLS != nil)
}

// readNames returns fields 1 and 2 of a message, which are the model's name and version in every model RPC.
func readNames(message []byte) (name, version string, err error) {
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeTag(message)
		if n < 0 {
			return "", "", protowire.ParseError(n)
		}
		message = message[n:]
		if number <= 2 && kind == protowire.BytesType {
			value, n := protowire.ConsumeBytes(message)
			if n < 0 {
				return "", "", protowire.ParseError(n)
			}
			if number == 1 {
				name = string(value)
			} else {
				version = string(value)
			}
			message = message[n:]
			continue
		}
		if name != "" && number > 2 { // Encoders write fields in ascending order.
			break
		}
		n = protowire.ConsumeFieldValue(number, kind, message)
		if n < 0 {
			return "", "", protowire.ParseError(n)
		}
		message = message[n:]
	}
	return name, version, nil
}

// errNoMessage is returned at the end of the request stream.
var errNoMessage = &protocol.StatusError{Code: http.StatusBadRequest, Message: "the call has no message"}

// receive reads and decompresses one message. The caller must call release to return its memory to the limiter.
func (c *grpcCall) receive() (message []byte, release func(), rejection *protocol.StatusError) {
	limit := c.server.cfg.MaxBodyBytes
	b := body{limiter: c.server.cfg.Limiter}
	releaseBody := func() { b.release(true) } // Parts of the message may still be referenced, so the buffer is not reused.
	var prefix [prefixBytes]byte
	if n, err := io.ReadFull(c.r.Body, prefix[:]); errors.Is(err, io.EOF) {
		return nil, releaseBody, errNoMessage
	} else if err != nil {
		return nil, releaseBody, readError(err, n)
	}
	size := int64(binary.BigEndian.Uint32(prefix[1:]))
	if rejection := b.read(c.r.Body, size, limit); rejection != nil {
		return nil, releaseBody, rejection
	}
	if prefix[0] == 0 {
		return b.bytes, releaseBody, nil
	}
	var decompressed io.Reader
	var err error
	switch c.encoding {
	case "gzip":
		decompressed, err = gzip.NewReader(bytes.NewReader(b.bytes))
	case "deflate":
		decompressed, err = zlib.NewReader(bytes.NewReader(b.bytes))
	default:
		return nil, releaseBody, protocol.Errorf(http.StatusNotImplemented, "unsupported compression %q; use gzip or deflate", c.encoding)
	}
	if err != nil {
		return nil, releaseBody, protocol.Errorf(http.StatusBadRequest, "decompress the message: %v", err)
	}
	compressed := b
	b = body{limiter: compressed.limiter}
	releaseBoth := func() { compressed.release(false); b.release(true) }
	rejection = b.read(decompressed, -1, limit)
	return b.bytes, releaseBoth, rejection
}

// send writes one message, compressed with gzip if the client uses gzip and the message is large enough.
func (c *grpcCall) send(message []byte) error {
	frame := make([]byte, prefixBytes, prefixBytes+len(message))
	if c.encoding == "gzip" {
		c.w.Header().Set("Grpc-Encoding", "gzip") // Headers go out with the first message; later messages may be compressed.
	}
	if c.encoding == "gzip" && len(message) >= minCompressedBytes {
		frame[0] = 1
		compressed := bytes.NewBuffer(frame)
		w, _ := gzip.NewWriterLevel(compressed, gzip.BestSpeed) // The level is valid.
		_, _ = w.Write(message)                                 // Writing to memory cannot fail.
		_ = w.Close()
		frame = compressed.Bytes()
	} else {
		frame = append(frame, message...)
	}
	binary.BigEndian.PutUint32(frame[1:], uint32(len(frame)-prefixBytes))
	_, err := c.w.Write(frame)
	return err
}

// finish sets the call's status trailers.
func (c *grpcCall) finish(code codes.Code, message string) {
	header := c.w.Header()
	header.Set(http.TrailerPrefix+"Grpc-Status", strconv.Itoa(int(code)))
	if message != "" {
		header.Set(http.TrailerPrefix+"Grpc-Message", escape(message))
	}
	c.w.WriteHeader(http.StatusOK) // ignored if a message was sent
}

// escape percent-encodes a string for the grpc-message header.
func escape(text string) string {
	var b strings.Builder
	for i := range len(text) {
		if c := text[i]; c < ' ' || c > '~' || c == '%' {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}

// parseTimeout parses the grpc-timeout header: at most eight digits and a unit.
func parseTimeout(text string) (time.Duration, error) {
	units := map[byte]time.Duration{
		'H': time.Hour, 'M': time.Minute, 'S': time.Second, 'm': time.Millisecond, 'u': time.Microsecond, 'n': time.Nanosecond,
	}
	unit := units[text[len(text)-1]]
	number, err := strconv.ParseUint(text[:len(text)-1], 10, 32)
	if err != nil || unit == 0 || len(text) > 9 {
		return 0, fmt.Errorf("grpc-timeout: invalid duration %q", text)
	}
	if unit == time.Hour && number > 1_000_000 { // 114 years
		number = 1_000_000
	}
	return time.Duration(number) * unit, nil
}
