// Package httpapi serves the cluster's HTTP and JSON API for notebooks, scripts and browsers. Start with New.
//
// Each address stands for a method of the gRPC service Control, see routes.go, and each request becomes a call of it with the caller's
// own token. So both have the same rules of access, and any coordinator answers, whoever leads. JSON is written as package plain does.
//
// A token in a header is the only way in, so a page in somebody's browser can do nothing in their name; package console, which is in front
// of this one, has cookies for its own pages. A page could still reach a port on loopback under a name of its own, so the names by which a
// coordinator is called are checked, too.
package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/apijson"
	"github.com/weir-ml/weir/internal/control"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// maxBodyBytes is what a message of gRPC may have.
const maxBodyBytes = 16 << 20

// patience is how long a request waits for a leader: an election is over by then, also on a busy machine.
const patience = 15 * time.Second

// Authorization is the header that carries "Bearer TOKEN", here as in gRPC.
const Authorization = "Authorization"

// UserHeader says who calls: a label that runs have, and no right.
const UserHeader = "Weir-User"

// TeamHeader names the team for which somebody calls who has several.
const TeamHeader = "Weir-Team"

// New returns the interface. conn reaches the leader and adds no token of its own. hosts are the names under which coordinators are
// known, beside addresses and localhost.
func New(conn grpc.ClientConnInterface, hosts []string) http.Handler {
	mux := http.NewServeMux()
	for _, r := range routes {
		c := r.resolve()
		mux.HandleFunc(r.verb+" "+Prefix+r.path, func(w http.ResponseWriter, request *http.Request) { c.serve(conn, w, request) })
	}
	mux.HandleFunc("GET "+Prefix+"/runs/{run}/files/{output...}", func(w http.ResponseWriter, request *http.Request) { sendFile(conn, w, request) })
	mux.HandleFunc("PUT "+Prefix+"/files/{name}", func(w http.ResponseWriter, request *http.Request) { storeFile(conn, w, request) })
	mux.HandleFunc("PUT "+Prefix+"/data/{name}/{file}", func(w http.ResponseWriter, request *http.Request) { addData(conn, w, request) })
	mux.HandleFunc("GET "+Prefix+"/openapi.json", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(openAPI()) // whoever has gone needs no answer
	})
	mux.HandleFunc("GET "+Prefix+"/workflow.schema.json", func(w http.ResponseWriter, _ *http.Request) { sendSchema(w) })
	mux.HandleFunc("/", func(w http.ResponseWriter, request *http.Request) {
		Refuse(w, http.StatusNotFound, "not_found", fmt.Sprintf("unknown endpoint %s %s; GET %s/openapi.json lists all endpoints", request.Method, request.URL.Path, Prefix))
	})
	return Guard(hosts, mux)
}

// serve answers one request by one call.
func (c call) serve(conn grpc.ClientConnInterface, w http.ResponseWriter, r *http.Request) {
	request, err := c.read(w, r)
	if err != nil {
		if tooLong := new(http.MaxBytesError); errors.As(err, &tooLong) {
			Refuse(w, http.StatusRequestEntityTooLarge, "too_large", fmt.Sprintf("request body exceeds the limit of %d bytes", tooLong.Limit))
			return
		}
		Refuse(w, http.StatusBadRequest, "invalid_argument", err.Error())
		return
	}
	ctx := asCaller(r)
	if c.method.IsStreamingServer() {
		c.stream(ctx, conn, request, w, r)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, patience+control.TimeToSend(request))
	defer cancel()
	response := c.response.New().Interface()
	if err := conn.Invoke(ctx, c.grpcMethod(), request, response); err != nil {
		refuseStatus(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(apijson.Value(response)) // whoever has gone needs no answer
}

// asCaller returns the context of a request for calls in the name of whoever sent it.
func asCaller(r *http.Request) context.Context {
	ctx := r.Context()
	if token := r.Header.Get(Authorization); token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, control.AuthorizationKey, token)
	}
	if name := r.Header.Get(UserHeader); name != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, control.UserKey, name)
	}
	if team := r.Header.Get(TeamHeader); team != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, control.TeamKey, team)
	}
	return ctx
}

// read makes the message of a request from its path, query and body.
func (c call) read(w http.ResponseWriter, r *http.Request) (proto.Message, error) {
	request := c.request.New().Interface()
	if c.hasBody() {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodyBytes))
		if err != nil {
			return nil, err
		}
		if err := apijson.Read(body, request); err != nil {
			return nil, err
		}
		defaultOwnFolders(request, body)
	}
	for name, values := range r.URL.Query() {
		for _, value := range values {
			if err := apijson.ReadText(value, request, name); err != nil {
				return nil, err
			}
		}
	}
	for _, name := range c.inPath() {
		if err := apijson.ReadText(r.PathValue(name), request, name); err != nil {
			return nil, err
		}
	}
	// The call below may be repeated after a change of the leader, and shall have one effect.
	m := request.ProtoReflect()
	if id := m.Descriptor().Fields().ByName("request_id"); id != nil && m.Get(id).String() == "" {
		return request, apijson.ReadText(requestID(r), request, "request_id")
	}
	return request, nil
}

// requestID is the key under which a request has one effect, however often it is sent.
func requestID(r *http.Request) string { return cmp.Or(r.Header.Get("Idempotency-Key"), rand.Text()) }

// statuses translates the codes of gRPC; all others are errors of the cluster.
var statuses = map[codes.Code]int{
	codes.InvalidArgument: http.StatusBadRequest, codes.OutOfRange: http.StatusBadRequest, codes.FailedPrecondition: http.StatusConflict,
	codes.AlreadyExists: http.StatusConflict, codes.Aborted: http.StatusConflict, codes.NotFound: http.StatusNotFound,
	codes.Unauthenticated: http.StatusUnauthorized, codes.PermissionDenied: http.StatusForbidden,
	codes.ResourceExhausted: http.StatusTooManyRequests, codes.Unimplemented: http.StatusNotImplemented,
	codes.Unavailable: http.StatusServiceUnavailable, codes.DeadlineExceeded: http.StatusGatewayTimeout,
}

// refuseStatus passes on the error of a call.
func refuseStatus(w http.ResponseWriter, err error) {
	s := status.Convert(err)
	code, known := statuses[s.Code()]
	if !known {
		code = http.StatusInternalServerError
	}
	if code == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	write(w, code, failureOf(err))
}

func failureOf(err error) failure {
	s := status.Convert(err)
	return failure{Error: s.Message(), Code: word(s.Code())}
}

// word writes a code such as NotFound as not_found.
func word(code codes.Code) string {
	var text strings.Builder
	for i, r := range code.String() {
		if r >= 'A' && r <= 'Z' && i > 0 {
			text.WriteByte('_')
		}
		text.WriteString(strings.ToLower(string(r)))
	}
	return text.String()
}

// failure is the body of every answer that is no success.
type failure struct {
	Error string `json:"error"`
	Code  string `json:"code"`
}

// Refuse answers with what was wrong, for people and as one word.
func Refuse(w http.ResponseWriter, code int, word, message string) {
	write(w, code, failure{Error: message, Code: word})
}

func write(w http.ResponseWriter, code int, what failure) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(what) // whoever has gone needs no answer
}
