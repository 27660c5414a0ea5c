package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/text/apijson"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// heartbeatInterval is the interval of keepalives, which stop proxies from closing an idle stream.
const heartbeatInterval = 15 * time.Second

// stream relays a server stream as server-sent events if the client accepts them, and otherwise as JSON lines. The last
// event is named "end", or "error" if the call failed.
func (c call) stream(ctx context.Context, conn grpc.ClientConnInterface, request proto.Message, w http.ResponseWriter, r *http.Request) {
	parent := ctx
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	leaderTimer := time.AfterFunc(leaderTimeout, cancel)
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, c.grpcMethod())
	if !leaderTimer.Stop() {
		err = diagnoseTimeout(parent, conn)
	}
	if err == nil {
		err = errors.Join(stream.SendMsg(request), stream.CloseSend())
	}
	if err != nil {
		writeStatus(w, err)
		return
	}
	messages := make(chan proto.Message)
	done := make(chan error, 1)
	go func() { // Exits when the stream ends, at the latest when ctx is canceled.
		for {
			message := c.response.New().Interface()
			if err := stream.RecvMsg(message); err != nil {
				done <- err
				return
			}
			select {
			case messages <- message:
			case <-ctx.Done():
				done <- ctx.Err()
				return
			}
		}
	}()

	out := &eventWriter{w: w, sse: strings.Contains(r.Header.Get("Accept"), "text/event-stream")}
	ticker := time.NewTicker(heartbeatInterval)
	defer ticker.Stop()
	for {
		select {
		case message := <-messages:
			out.send("", apijson.Value(message))
		case <-ticker.C:
			out.sendHeartbeat()
		case err := <-done:
			switch {
			case errors.Is(err, io.EOF):
				out.send("end", nil)
			case !out.started:
				writeStatus(w, err)
			default:
				out.fail(err)
			}
			return
		}
	}
}

// diagnoseTimeout returns the reason why no leader accepted a stream in time.
func diagnoseTimeout(ctx context.Context, conn grpc.ClientConnInterface) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := weirv1.NewControlClient(conn).GetCaller(ctx, &weirv1.GetCallerRequest{}); err != nil {
		return err
	}
	return status.Error(codes.Unavailable, "the cluster had no leader when the request was sent; try again")
}

// eventWriter writes a stream in either format.
type eventWriter struct {
	w       http.ResponseWriter
	sse     bool
	started bool
}

func (e *eventWriter) start() {
	if e.started {
		return
	}
	e.started = true
	kind := "application/x-ndjson"
	if e.sse {
		kind = "text/event-stream"
	}
	e.w.Header().Set("Content-Type", kind)
	e.w.Header().Set("X-Accel-Buffering", "no") // Disable proxy buffering.
}

// send writes a value. name is empty for an ordinary message. Write errors are ignored, because they cancel the
// request's context.
func (e *eventWriter) send(name string, value any) {
	e.start()
	content, err := json.Marshal(value)
	if err != nil {
		e.fail(err)
		return
	}
	switch {
	case e.sse && name != "":
		fmt.Fprintf(e.w, "event: %s\ndata: %s\n\n", name, content)
	case e.sse:
		fmt.Fprintf(e.w, "data: %s\n\n", content)
	case name == "":
		fmt.Fprintf(e.w, "%s\n", content)
	}
	e.flush()
}

func (e *eventWriter) sendHeartbeat() {
	e.start()
	if e.sse {
		fmt.Fprint(e.w, ": \n\n")
	}
	e.flush()
}

func (e *eventWriter) flush() { _ = http.NewResponseController(e.w).Flush() } // A writer that cannot flush does not buffer.

// fail reports an error in the stream, after the HTTP status has been sent.
func (e *eventWriter) fail(err error) {
	body := errorBodyOf(err)
	if e.sse {
		e.send("error", body)
		return
	}
	content, _ := json.Marshal(body) // cannot fail
	fmt.Fprintf(e.w, "%s\n", content)
	e.flush()
}
