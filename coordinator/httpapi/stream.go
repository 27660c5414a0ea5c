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
	"github.com/weir-ml/weir/internal/apijson"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// heartbeat is how often something is sent where there is nothing to say, so that nobody on the way takes the connection for dead.
const heartbeat = 15 * time.Second

// stream passes on messages as they come: as server-sent events if the caller asks for them, else as lines of JSON. The last event is
// named "end", or "error" if the call has failed.
func (c call) stream(ctx context.Context, conn grpc.ClientConnInterface, request proto.Message, w http.ResponseWriter, r *http.Request) {
	asked := ctx
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	waiting := time.AfterFunc(patience, cancel)
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, c.grpcMethod())
	if !waiting.Stop() {
		err = whyNot(asked, conn)
	}
	if err == nil {
		err = errors.Join(stream.SendMsg(request), stream.CloseSend())
	}
	if err != nil {
		refuseStatus(w, err)
		return
	}
	messages := make(chan proto.Message)
	ended := make(chan error, 1)
	go func() { // ends with the stream, which ends with ctx
		for {
			message := c.response.New().Interface()
			if err := stream.RecvMsg(message); err != nil {
				ended <- err
				return
			}
			select {
			case messages <- message:
			case <-ctx.Done():
				ended <- ctx.Err()
				return
			}
		}
	}()

	out := &events{w: w, sse: strings.Contains(r.Header.Get("Accept"), "text/event-stream")}
	beat := time.NewTicker(heartbeat)
	defer beat.Stop()
	for {
		select {
		case message := <-messages:
			out.send("", apijson.Value(message))
		case <-beat.C:
			out.beat()
		case err := <-ended:
			switch {
			case errors.Is(err, io.EOF):
				out.send("end", nil)
			case !out.begun:
				refuseStatus(w, err)
			default:
				out.fail(err)
			}
			return
		}
	}
}

// whyNot says why no leader has taken a stream.
func whyNot(ctx context.Context, conn grpc.ClientConnInterface) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := weirv1.NewControlClient(conn).GetCaller(ctx, &weirv1.GetCallerRequest{}); err != nil {
		return err
	}
	return status.Error(codes.Unavailable, "the cluster had no leader when the request was sent; try again")
}

// events writes a stream in either form.
type events struct {
	w     http.ResponseWriter
	sse   bool
	begun bool
}

func (e *events) begin() {
	if e.begun {
		return
	}
	e.begun = true
	kind := "application/x-ndjson"
	if e.sse {
		kind = "text/event-stream"
	}
	e.w.Header().Set("Content-Type", kind)
	e.w.Header().Set("X-Accel-Buffering", "no") // proxies would keep lines back
}

// send writes a value; its event needs a name only if it is no ordinary one. Errors of writing end the request's context.
func (e *events) send(name string, value any) {
	e.begin()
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

func (e *events) beat() {
	e.begin()
	if e.sse {
		fmt.Fprint(e.w, ": \n\n")
	}
	e.flush()
}

func (e *events) flush() { _ = http.NewResponseController(e.w).Flush() } // a writer without it keeps nothing back

// fail tells what has ended a stream that had begun: the status is sent already.
func (e *events) fail(err error) {
	what := failureOf(err)
	if e.sse {
		e.send("error", what)
		return
	}
	content, _ := json.Marshal(what) // two texts
	fmt.Fprintf(e.w, "%s\n", content)
	e.flush()
}
