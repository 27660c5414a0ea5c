package front

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/weir-ml/weir/internal/serve/auth"
	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/protocol"
)

// gRPC is spoken here without its library: that one has read a message before anybody can say that there is no room for it, and
// decodes what is only passed on. See https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md.

const (
	inferenceService = "/inference.GRPCInferenceService/"
	healthService    = "/grpc.health.v1.Health/"
	acceptedCodings  = "identity,gzip,deflate"
	prefixBytes      = 5 // whether a message is compressed, and its length
	// minCompressedBytes is the size from which compression saves more than it costs.
	minCompressedBytes = 1024
)

func isGRPC(r *http.Request) bool {
	return r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc")
}

// grpcCodes translates the codes of HTTP.
var grpcCodes = map[int]codes.Code{
	http.StatusBadRequest:            codes.InvalidArgument,
	http.StatusUnauthorized:          codes.Unauthenticated,
	http.StatusForbidden:             codes.PermissionDenied,
	http.StatusNotFound:              codes.NotFound,
	http.StatusConflict:              codes.FailedPrecondition,
	http.StatusPreconditionFailed:    codes.FailedPrecondition,
	http.StatusRequestEntityTooLarge: codes.ResourceExhausted,
	http.StatusTooManyRequests:       codes.ResourceExhausted,
	http.StatusRequestTimeout:        codes.DeadlineExceeded,
	http.StatusGatewayTimeout:        codes.DeadlineExceeded,
	http.StatusServiceUnavailable:    codes.Unavailable,
	http.StatusNotImplemented:        codes.Unimplemented,
	http.StatusMethodNotAllowed:      codes.Unimplemented,
}

// grpcCall is one call of a client, with its messages.
type grpcCall struct {
	server *Server
	w      http.ResponseWriter
	r      *http.Request
	coding string // of the request's messages
	// visitor is who asks, see protocol.Request.
	visitor *auth.Visitor
}

func (s *Server) serveGRPC(w http.ResponseWriter, r *http.Request) {
	c := &grpcCall{server: s, w: w, r: r, coding: strings.ToLower(r.Header.Get("Grpc-Encoding"))}
	header := w.Header()
	if s.draining.Load() {
		header.Set("Connection", "close") // lets the client open another one
	}
	header.Set("Content-Type", "application/grpc")
	header.Set("Grpc-Accept-Encoding", acceptedCodings)
	var refusal *mux.Answer
	if c.visitor, refusal = s.admitRequest(r); refusal != nil {
		c.end(codeOf(refusal), problemOf(refusal))
		return
	}
	ctx := r.Context()
	if text := r.Header.Get("Grpc-Timeout"); text != "" {
		timeout, err := parseTimeout(text)
		if err != nil {
			c.end(codes.InvalidArgument, err.Error())
			return
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	if method, ours := strings.CutPrefix(r.URL.Path, inferenceService); ours && method == "ModelStreamInfer" {
		c.stream(ctx)
	} else if ours {
		c.unary(ctx, method)
	} else if method, ours := strings.CutPrefix(r.URL.Path, healthService); ours {
		c.health(ctx, method)
	} else {
		c.end(codes.Unimplemented, "unknown service at "+r.URL.Path)
	}
}

// unary answers one message with one.
func (c *grpcCall) unary(ctx context.Context, method string) {
	message, release, refusal := c.receive()
	defer release()
	if refusal != nil {
		c.end(grpcCodes[refusal.Code], refusal.Message)
		return
	}
	r, a := c.ask(ctx, method, message)
	if method == "ModelReady" && (a.Code == http.StatusNotFound || a.Code == http.StatusServiceUnavailable) {
		// Over HTTP the status code is the verdict. Over gRPC it is the field ready, and an empty message means false.
		if c.send(nil) == nil {
			c.end(codes.OK, "")
		}
		return
	}
	if a.Code >= http.StatusBadRequest {
		if a.RetryAfter > 0 {
			c.w.Header().Set("Retry-After", strconv.Itoa(a.RetryAfter))
		}
		c.end(codeOf(a), problemOf(a))
		return
	}
	tellVersion(c.w.Header().Set, r)
	if c.send(a.Body) == nil {
		c.end(codes.OK, "")
	}
}

func codeOf(a *mux.Answer) codes.Code {
	code, known := grpcCodes[a.Code]
	if !known {
		return codes.Internal
	}
	return code
}

// problemOf returns what an answer says is wrong.
func problemOf(a *mux.Answer) string {
	var content struct{ Error string }
	if json.Unmarshal(a.Body, &content) != nil || content.Error == "" {
		return http.StatusText(a.Code)
	}
	return content.Error
}

// ask lets the handler answer a message.
func (c *grpcCall) ask(ctx context.Context, method string, message []byte) (*mux.Request, *mux.Answer) {
	r := &mux.Request{Protocol: mux.GRPC, Method: http.MethodPost, Path: method, Key: c.r.Header.Get(HeaderKey), Body: message, Visitor: c.visitor}
	r.Header.JSONBytes = -1
	if strings.HasPrefix(method, "Model") {
		var err error
		if r.Deployment, r.Named, err = readNames(message); err != nil {
			return r, protocol.Refuse(http.StatusBadRequest, "invalid message: %v", err).Answer()
		}
	}
	ctx, cancel := context.WithTimeout(ctx, c.server.cfg.AnswerTimeout)
	defer cancel()
	return r, c.server.cfg.Handler.Answer(ctx, r)
}

// readNames returns the first two fields of a message: in all that are about a model, these are its name and version.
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
		if name != "" && number > 2 { // Writers keep the order of the numbers.
			break
		}
		if n = protowire.ConsumeFieldValue(number, kind, message); n < 0 {
			return "", "", protowire.ParseError(n)
		}
		message = message[n:]
	}
	return name, version, nil
}

// errNoMessage ends a stream of messages.
var errNoMessage = &protocol.Refusal{Code: http.StatusBadRequest, Message: "the call has no message"}

// receive reads a message. Release gives its room back.
func (c *grpcCall) receive() (message []byte, release func(), refusal *protocol.Refusal) {
	limit := c.server.cfg.MaxBodyBytes
	b := body{room: c.server.cfg.Room}
	giveBack := func() { b.release(true) } // The message may have parts that are still in use.
	var prefix [prefixBytes]byte
	if n, err := io.ReadFull(c.r.Body, prefix[:]); errors.Is(err, io.EOF) {
		return nil, giveBack, errNoMessage
	} else if err != nil {
		return nil, giveBack, readRefusal(err, n)
	}
	size := int64(binary.BigEndian.Uint32(prefix[1:]))
	if refusal := b.read(c.r.Body, size, limit); refusal != nil {
		return nil, giveBack, refusal
	}
	if prefix[0] == 0 {
		return b.bytes, giveBack, nil
	}
	var plain io.Reader
	var err error
	switch c.coding {
	case "gzip":
		plain, err = gzip.NewReader(bytes.NewReader(b.bytes))
	case "deflate":
		plain, err = zlib.NewReader(bytes.NewReader(b.bytes))
	default:
		return nil, giveBack, protocol.Refuse(http.StatusNotImplemented, "unsupported compression %q; use gzip or deflate", c.coding)
	}
	if err != nil {
		return nil, giveBack, protocol.Refuse(http.StatusBadRequest, "decompress the message: %v", err)
	}
	packed := b
	b = body{room: packed.room}
	both := func() { packed.release(false); b.release(true) }
	refusal = b.read(plain, -1, limit)
	return b.bytes, both, refusal
}

// send writes a message, compressed as those of the client are.
func (c *grpcCall) send(message []byte) error {
	frame := make([]byte, prefixBytes, prefixBytes+len(message))
	if c.coding == "gzip" && len(message) >= minCompressedBytes {
		c.w.Header().Set("Grpc-Encoding", "gzip") // of no effect after the first message
		frame[0] = 1
		packed := bytes.NewBuffer(frame)
		w, _ := gzip.NewWriterLevel(packed, gzip.BestSpeed) // the level is valid
		_, _ = w.Write(message)                             // memory takes all
		_ = w.Close()
		frame = packed.Bytes()
	} else {
		if c.coding == "gzip" {
			c.w.Header().Set("Grpc-Encoding", "gzip") // Later ones may be compressed.
		}
		frame = append(frame, message...)
	}
	binary.BigEndian.PutUint32(frame[1:], uint32(len(frame)-prefixBytes))
	_, err := c.w.Write(frame)
	return err
}

// end says how the call went.
func (c *grpcCall) end(code codes.Code, message string) {
	header := c.w.Header()
	header.Set(http.TrailerPrefix+"Grpc-Status", strconv.Itoa(int(code)))
	if message != "" {
		header.Set(http.TrailerPrefix+"Grpc-Message", escape(message))
	}
	c.w.WriteHeader(http.StatusOK) // has no effect after a message
}

// escape writes a text as the header grpc-message has it.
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

// parseTimeout reads the header grpc-timeout: at most eight digits and a unit.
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
