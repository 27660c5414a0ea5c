// Package httpapi serves the cluster's HTTP and JSON API for notebooks, scripts and browsers. Start with New.
//
// Each route (routes.go) maps to a method of the gRPC service Control, which is called with the client's own token.
// Both APIs therefore have the same access rules, and any coordinator can serve a request. Package apijson defines the
// JSON encoding.
//
// The only credential is a token in a header, which rules out CSRF; package console adds cookies for its own pages.
// Guard protects against DNS rebinding.
package httpapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/text/apijson"
)

// maxBodyBytes matches the gRPC message limit.
const maxBodyBytes = 16 << 20

// leaderTimeout is how long a request waits for a leader. It covers an election, even on a busy machine.
const leaderTimeout = 15 * time.Second

// Authorization is the header that carries "Bearer TOKEN", as in gRPC.
const Authorization = "Authorization"

// UserHeader carries the caller's name. It labels runs and grants no permissions.
const UserHeader = "Weir-User"

// TeamHeader selects the team for a caller who belongs to several.
const TeamHeader = "Weir-Team"

// New returns the API handler. conn must reach the leader and add no credentials of its own. hosts are the accepted
// host names, besides IP addresses and localhost.
func New(conn grpc.ClientConnInterface, hosts []string) http.Handler {
	mux := http.NewServeMux()
	for _, r := range routes {
		c := r.resolve()
		mux.HandleFunc(r.httpMethod+" "+Prefix+r.path, func(w http.ResponseWriter, request *http.Request) { c.serve(conn, w, request) })
	}
	for _, r := range endpointRoutes {
		handle := func(w http.ResponseWriter, request *http.Request) { callEndpoint(conn, r.resource, w, request) }
		mux.HandleFunc(r.httpMethod+" "+endpointPrefix+r.resource, handle)
	}
	mux.HandleFunc("GET "+Prefix+"/runs/{run}/files/{output...}", func(w http.ResponseWriter, request *http.Request) { sendFile(conn, w, request) })
	mux.HandleFunc("PUT "+Prefix+"/files/{name}", func(w http.ResponseWriter, request *http.Request) { storeFile(conn, w, request) })
	mux.HandleFunc("PUT "+Prefix+"/data/{name}/{file}", func(w http.ResponseWriter, request *http.Request) { addData(conn, w, request) })
	mux.HandleFunc("POST "+Prefix+"/data/{name}/{file}", func(w http.ResponseWriter, request *http.Request) { addData(conn, w, request) })
	mux.HandleFunc("GET "+Prefix+"/openapi.json", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(Document()) // fails only if the client disconnected
	})
	mux.HandleFunc("GET "+Prefix+"/workflow.schema.json", func(w http.ResponseWriter, _ *http.Request) { sendSchema(w) })
	mux.HandleFunc("/", func(w http.ResponseWriter, request *http.Request) {
		WriteError(w, http.StatusNotFound, "not_found",
			fmt.Sprintf("unknown endpoint %s %s; GET %s/openapi.json lists all endpoints", request.Method, request.URL.Path, Prefix))
	})
	return Guard(hosts, mux)
}

// serve handles a request with one gRPC call.
func (c call) serve(conn grpc.ClientConnInterface, w http.ResponseWriter, r *http.Request) {
	request, err := c.read(w, r)
	if err != nil {
		if tooLong := new(http.MaxBytesError); errors.As(err, &tooLong) {
			WriteError(w, http.StatusRequestEntityTooLarge, "too_large", fmt.Sprintf("request body exceeds the limit of %d bytes", tooLong.Limit))
			return
		}
		WriteError(w, http.StatusBadRequest, "invalid_argument", err.Error())
		return
	}
	ctx := asCaller(r)
	if c.method.IsStreamingServer() {
		c.stream(ctx, conn, request, w, r)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout+control.TimeToSend(request))
	defer cancel()
	response := c.response.New().Interface()
	if err := conn.Invoke(ctx, c.grpcMethod(), request, response); err != nil {
		writeStatus(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(apijson.Value(response)) // fails only if the client disconnected
}

// asCaller returns the context of r with the client's token, name and team as gRPC metadata.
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

// read builds the request message from the path, query and body.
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
	for _, name := range c.pathParams() {
		if err := apijson.ReadText(r.PathValue(name), request, name); err != nil {
			return nil, err
		}
	}
	// The call may be retried after a leader change, so it needs an idempotency key.
	m := request.ProtoReflect()
	if id := m.Descriptor().Fields().ByName("request_id"); id != nil && m.Get(id).String() == "" {
		return request, apijson.ReadText(requestID(r), request, "request_id")
	}
	return request, nil
}

// requestID returns the client's idempotency key, or a random one.
func requestID(r *http.Request) string { return cmp.Or(r.Header.Get("Idempotency-Key"), rand.Text()) }

// httpStatuses maps gRPC codes to HTTP statuses. Any other code becomes 500.
var httpStatuses = map[codes.Code]int{
	codes.InvalidArgument: http.StatusBadRequest, codes.OutOfRange: http.StatusBadRequest, codes.FailedPrecondition: http.StatusConflict,
	codes.AlreadyExists: http.StatusConflict, codes.Aborted: http.StatusConflict, codes.NotFound: http.StatusNotFound,
	codes.Unauthenticated: http.StatusUnauthorized, codes.PermissionDenied: http.StatusForbidden,
	codes.ResourceExhausted: http.StatusTooManyRequests, codes.Unimplemented: http.StatusNotImplemented,
	codes.Unavailable: http.StatusServiceUnavailable, codes.DeadlineExceeded: http.StatusGatewayTimeout,
}

// writeStatus writes the error response for a gRPC error.
func writeStatus(w http.ResponseWriter, err error) {
	s := status.Convert(err)
	code, known := httpStatuses[s.Code()]
	if !known {
		code = http.StatusInternalServerError
	}
	if code == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	writeErrorBody(w, code, errorBodyOf(err))
}

func errorBodyOf(err error) errorBody {
	s := status.Convert(err)
	return errorBody{Error: s.Message(), Code: codeName(s.Code())}
}

// codeName converts a code such as NotFound to not_found.
func codeName(code codes.Code) string {
	var text strings.Builder
	for i, r := range code.String() {
		if r >= 'A' && r <= 'Z' && i > 0 {
			text.WriteByte('_')
		}
		text.WriteString(strings.ToLower(string(r)))
	}
	return text.String()
}

// errorBody is the body of every error response.
type errorBody struct {
	Error string `json:"error"`
	Code  string `json:"code"`
}

// WriteError writes an error response with an HTTP status, a machine-readable code and a message.
func WriteError(w http.ResponseWriter, code int, name, message string) {
	writeErrorBody(w, code, errorBody{Error: message, Code: name})
}

func writeErrorBody(w http.ResponseWriter, code int, body errorBody) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body) // fails only if the client disconnected
}

// Guard rejects requests with an unknown Host or a foreign Origin. This prevents DNS rebinding, in which a page points
// its own host name at loopback so that the browser treats the API as same-origin.
func Guard(hosts []string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := hostname(r.Host)
		if _, err := netip.ParseAddr(host); err != nil && host != "localhost" && !slices.Contains(hosts, host) {
			WriteError(w, http.StatusMisdirectedRequest, "misdirected",
				fmt.Sprintf("unknown host name %q; use the coordinator's IP address, or add the name to its --hostnames", host))
			return
		}
		if origin := r.Header.Get("Origin"); origin != "" {
			if page, err := url.Parse(origin); err != nil || !strings.EqualFold(page.Host, r.Host) {
				WriteError(w, http.StatusForbidden, "permission_denied", fmt.Sprintf("cross-origin request from %s is not allowed", origin))
				return
			}
		}
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		next.ServeHTTP(w, r)
	})
}

// hostname returns the lowercase host of host:port.
func hostname(hostport string) string {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		host = strings.Trim(hostport, "[]")
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// defaultOwnFolders gives the commands of a submission their own work directories, as 'weir submit' does, unless the body
// sets own_folders. The gRPC default has to stay false: clients of release fb8299c do not know the field, and their commands
// run in the directory of the agent.
func defaultOwnFolders(request proto.Message, body []byte) {
	type submission struct {
		OwnFolders *bool `json:"own_folders"`
	}
	var explicit struct {
		submission
		Run submission `json:"run"`
	}
	switch request := request.(type) {
	case *weirv1.SubmitRunRequest:
		_ = json.Unmarshal(body, &explicit) // The body is empty or has been validated.
		request.OwnFolders = request.OwnFolders || explicit.OwnFolders == nil
	case *weirv1.PutScheduleRequest:
		_ = json.Unmarshal(body, &explicit) // As above.
		if request.Run != nil {
			request.Run.OwnFolders = request.Run.OwnFolders || explicit.Run.OwnFolders == nil
		}
	}
}
