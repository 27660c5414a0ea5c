package front

import (
	"context"
	"net/http"
	"time"

	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/internal/serve/mux"
)

// maxStreamed is how many requests of a stream are in progress at once.
const maxStreamed = 32

// stream answers each message of a stream with one, in their order. An error is an answer, too: the stream goes on.
func (c *grpcCall) stream(ctx context.Context) {
	c.open()
	type exchange struct {
		id      string
		answer  *mux.Answer
		done    chan struct{}
		release func()
	}
	queue := make(chan *exchange, maxStreamed)
	ended := make(chan struct{})
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer close(ended)
		for e := range queue {
			<-e.done
			if ctx.Err() == nil && c.send(wrap(e.id, e.answer)) == nil {
				_ = http.NewResponseController(c.w).Flush() // fails only if the client has gone
			} else {
				cancel()
			}
			e.release()
		}
	}()
	code, problem := codes.OK, ""
	for ctx.Err() == nil {
		message, release, refusal := c.receive()
		if refusal != nil {
			release()
			if refusal != errNoMessage {
				code, problem = grpcCodes[refusal.Code], refusal.Message
			}
			break
		}
		e := &exchange{id: readID(message), done: make(chan struct{}), release: release}
		queue <- e
		go func() { // ends before its exchange leaves the queue
			defer close(e.done)
			_, e.answer = c.ask(ctx, "ModelInfer", message)
		}()
	}
	close(queue)
	<-ended
	c.end(code, problem)
}

// open lets a call take as long as it likes.
func (c *grpcCall) open() {
	controller := http.NewResponseController(c.w)
	_ = controller.SetReadDeadline(time.Time{}) // HTTP/2 has both
	_ = controller.SetWriteDeadline(time.Time{})
	c.w.WriteHeader(http.StatusOK)
	_ = controller.Flush() // fails only if the client has gone
}

// Fields of a ModelStreamInferResponse, and those of the messages that give a request its id.
const (
	fieldError    = 1
	fieldResponse = 2
	fieldID       = 3
)

// wrap makes a ModelStreamInferResponse of an answer.
func wrap(id string, a *mux.Answer) []byte {
	if a.Code < http.StatusBadRequest {
		b := protowire.AppendTag(make([]byte, 0, len(a.Body)+8), fieldResponse, protowire.BytesType)
		return protowire.AppendBytes(b, a.Body)
	}
	b := protowire.AppendTag(nil, fieldError, protowire.BytesType)
	b = protowire.AppendString(b, problemOf(a))
	if id == "" {
		return b
	}
	response := protowire.AppendString(protowire.AppendTag(nil, fieldID, protowire.BytesType), id)
	return protowire.AppendBytes(protowire.AppendTag(b, fieldResponse, protowire.BytesType), response)
}

// readID returns the id of a ModelInferRequest; empty if it has none.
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
		if n = protowire.ConsumeFieldValue(number, kind, message); n < 0 {
			return ""
		}
		message = message[n:]
	}
	return ""
}

// healthInterval is how often a watched service is looked at.
const healthInterval = time.Second

// health answers the common health service: for the whole server, or for the model that a request names.
func (c *grpcCall) health(ctx context.Context, method string) {
	message, release, refusal := c.receive()
	defer release()
	request := new(healthv1.HealthCheckRequest)
	if refusal != nil || proto.Unmarshal(message, request) != nil {
		c.end(codes.InvalidArgument, "a HealthCheckRequest is expected")
		return
	}
	status := func() healthv1.HealthCheckResponse_ServingStatus {
		r := &mux.Request{Method: http.MethodGet, Path: "health/ready", Header: mux.Header{JSONBytes: -1}}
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
	tell := func(status healthv1.HealthCheckResponse_ServingStatus) error {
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
			c.end(codes.NotFound, "unknown model "+request.GetService())
		} else if tell(now) == nil {
			c.end(codes.OK, "")
		}
	case "Watch":
		c.open()
		ticker := time.NewTicker(healthInterval)
		defer ticker.Stop()
		for last := healthv1.HealthCheckResponse_ServingStatus(-1); ; {
			if now := status(); now != last {
				if last = now; tell(now) != nil {
					return
				}
				_ = http.NewResponseController(c.w).Flush() // fails only if the client has gone
			}
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
		}
	default:
		c.end(codes.Unimplemented, "the health service supports only Check and Watch")
	}
}
