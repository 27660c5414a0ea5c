package front

import (
	"context"
	"net/http"
	"time"

	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/serve/internal/grpcstatus"
	"github.com/weir-ml/weir/serve/mux"
)

// maxStreamed bounds the concurrent requests of one stream.
const maxStreamed = 32

// stream handles ModelStreamInfer. It sends one response per request, in order. A failed request gets an error response
// and does not end the stream.
func (c *grpcCall) stream(ctx context.Context) {
	c.startStream()
	type exchange struct {
		id       string
		response *protocol.Answer
		done     chan struct{}
		release  func()
	}
	queue := make(chan *exchange, maxStreamed)
	done := make(chan struct{})
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer close(done)
		for e := range queue {
			<-e.done
			if ctx.Err() == nil && c.send(encodeStreamResponse(e.id, e.response)) == nil {
				_ = http.NewResponseController(c.w).Flush() // fails only if the client disconnected
			} else {
				cancel()
			}
			e.release()
		}
	}()
	code, problem := codes.OK, ""
	for ctx.Err() == nil {
		message, release, rejection := c.receive()
		if rejection != nil {
			release()
			if rejection != errNoMessage {
				code, problem = grpcstatus.Of(rejection.Code), rejection.Message
			}
			break
		}
		e := &exchange{id: readID(message), done: make(chan struct{}), release: release}
		queue <- e
		go func() { // returns before the writer finishes this exchange
			defer close(e.done)
			_, e.response = c.handle(ctx, "ModelInfer", message)
		}()
	}
	close(queue)
	<-done
	c.finish(code, problem)
}

// startStream removes the call's deadlines and sends the response headers.
func (c *grpcCall) startStream() {
	controller := http.NewResponseController(c.w)
	_ = controller.SetReadDeadline(time.Time{}) // HTTP/2 supports both deadlines.
	_ = controller.SetWriteDeadline(time.Time{})
	c.w.WriteHeader(http.StatusOK)
	_ = controller.Flush() // fails only if the client disconnected
}

// Field numbers in ModelStreamInferResponse, and of the id in inference requests and responses.
const (
	fieldError    = 1
	fieldResponse = 2
	fieldID       = 3
)

// encodeStreamResponse wraps a response in a ModelStreamInferResponse.
func encodeStreamResponse(id string, a *protocol.Answer) []byte {
	if a.Code < http.StatusBadRequest {
		b := protowire.AppendTag(make([]byte, 0, len(a.Body)+8), fieldResponse, protowire.BytesType)
		return protowire.AppendBytes(b, a.Body)
	}
	b := protowire.AppendTag(nil, fieldError, protowire.BytesType)
	b = protowire.AppendString(b, mux.ErrorMessage(a))
	if id == "" {
		return b
	}
	response := protowire.AppendString(protowire.AppendTag(nil, fieldID, protowire.BytesType), id)
	return protowire.AppendBytes(protowire.AppendTag(b, fieldResponse, protowire.BytesType), response)
}

// readID returns the id of a ModelInferRequest, or "" if it has none.
func readID(message []byte) string {
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeTag(message)
		if n < 0 || number > fieldID {
			return ""
		}
		message = message[n:]
		if number == fieldID && kind == protowire.BytesType {
			id, _ := protowire.ConsumeString(message)
			return id
		}
		n = protowire.ConsumeFieldValue(number, kind, message)
		if n < 0 {
			return ""
		}
		message = message[n:]
	}
	return ""
}

// healthInterval is the polling interval of a health Watch.
const healthInterval = time.Second

// health implements the standard gRPC health service, for the whole server or for the model that the request names.
func (c *grpcCall) health(ctx context.Context, method string) {
	message, release, rejection := c.receive()
	defer release()
	request := new(healthv1.HealthCheckRequest)
	if rejection != nil || proto.Unmarshal(message, request) != nil {
		c.finish(codes.InvalidArgument, "a HealthCheckRequest is expected")
		return
	}
	status := func() healthv1.HealthCheckResponse_ServingStatus {
		r := &protocol.Request{Method: http.MethodGet, Path: "health/ready", Header: protocol.Header{JSONBytes: -1}}
		if name := request.GetService(); name != "" && name != "inference.GRPCInferenceService" {
			r.Deployment, r.Path = name, "ready"
		}
		switch code := c.server.cfg.Handler.Answer(ctx, r).Code; {
		case code < http.StatusBadRequest:
			return healthv1.HealthCheckResponse_SERVING
		case code == http.StatusNotFound:
			return healthv1.HealthCheckResponse_SERVICE_UNKNOWN
		}
		return healthv1.HealthCheckResponse_NOT_SERVING
	}
	sendStatus := func(status healthv1.HealthCheckResponse_ServingStatus) error {
		content, err := proto.Marshal(&healthv1.HealthCheckResponse{Status: status})
		if err != nil {
			return err
		}
		return c.send(content)
	}
	switch method {
	case "Check":
		now := status()
		if now == healthv1.HealthCheckResponse_SERVICE_UNKNOWN {
			c.finish(codes.NotFound, "unknown model "+request.GetService())
		} else if sendStatus(now) == nil {
			c.finish(codes.OK, "")
		}
	case "Watch":
		c.startStream()
		ticks := time.Tick(healthInterval)
		for last := healthv1.HealthCheckResponse_ServingStatus(-1); ; {
			if now := status(); now != last {
				last = now
				if sendStatus(now) != nil {
					return
				}
				_ = http.NewResponseController(c.w).Flush() // fails only if the client disconnected
			}
			if !wait.Tick(ctx, ticks) {
				return
			}
		}
	default:
		c.finish(codes.Unimplemented, "the health service supports only Check and Watch")
	}
}
