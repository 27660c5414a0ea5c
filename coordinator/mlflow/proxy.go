package mlflow

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"io"
	"mime"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/control"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// Headers that Service.Handle adds to a forwarded request.
const (
	// RequestHeader holds the idempotency key of a request.
	RequestHeader = "Weir-Request"
	// UserHeader holds the user name from HTTP basic authentication.
	UserHeader = "Weir-User"
)

// teamHeader selects the team for a user who belongs to several.
const teamHeader = "Weir-Team"

// leaderTimeout is how long a request waits for a leader.
const leaderTimeout = 15 * time.Second

// version is the MLflow server version that is reported. Clients send traces in another format to later versions.
const version = "3.3.2"

// Paths lists the paths outside /api/ that MLflow clients request.
var Paths = []string{"/version", "/health"}

// NewProxy returns the HTTP handler that forwards MLflow requests to the leader. conn must not add credentials of its
// own.
func NewProxy(conn grpc.ClientConnInterface) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, version) }) // fails only if the client disconnected
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "OK") })
	p := proxy{weirv1.NewControlClient(conn)}
	mux.HandleFunc("PUT /api/2.0/mlflow-artifacts/artifacts/{path...}", p.upload)
	mux.HandleFunc("GET /api/2.0/mlflow-artifacts/artifacts/{path...}", p.download)
	mux.HandleFunc("GET /api/2.0/mlflow-artifacts/artifacts", p.forward)
	mux.HandleFunc("/", p.forward)
	return mux
}

type proxy struct{ control weirv1.ControlClient }

// forward sends a request with its body to the leader.
func (p proxy) forward(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(io.LimitReader(r.Body, maxRequestBytes+1))
	if err == nil && len(body) > maxRequestBytes {
		err = failf(codeInvalidValue, "request too large: the limit is %d bytes", maxRequestBytes)
	}
	if err != nil {
		writeError(w, err)
		return
	}
	p.send(w, r, &weirv1.TrackRequest{Body: body})
}

func (p proxy) send(w http.ResponseWriter, r *http.Request, request *weirv1.TrackRequest) {
	request.Method, request.Path, request.Query, request.RequestId = r.Method, strings.TrimPrefix(r.URL.EscapedPath(), "/api/"), r.URL.RawQuery, rand.Text()
	ctx, cancel := context.WithTimeout(p.callerContext(r, request), leaderTimeout+control.TimeToSend(request))
	defer cancel()
	response, err := p.control.Track(ctx, request)
	if err != nil {
		p.writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(int(response.GetStatus()))
	_, _ = w.Write(response.GetBody()) // fails only if the client disconnected
}

func (p proxy) writeError(w http.ResponseWriter, err error) {
	if apiErr := toAPIError(err); apiErr.Code == codeUnauthenticated {
		apiErr.Message += "; set MLFLOW_TRACKING_TOKEN to the output of 'weir api --token'"
		w.Header().Set("WWW-Authenticate", "Bearer")
		err = apiErr
	}
	writeError(w, err)
}

// callerContext returns a context with the credentials of r. In basic authentication, the password is the token and the
// user name is only a label.
func (p proxy) callerContext(r *http.Request, request *weirv1.TrackRequest) context.Context {
	token := r.Header.Get("Authorization")
	if encoded, isBasic := strings.CutPrefix(token, "Basic "); isBasic {
		text, _ := base64.StdEncoding.DecodeString(encoded) // Invalid input fails authentication.
		user, password, _ := strings.Cut(string(text), ":")
		token = "Bearer " + password
		if request != nil {
			request.User = user
		}
	}
	ctx := r.Context()
	if team := r.Header.Get(teamHeader); team != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, control.TeamKey, team)
	}
	if token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, control.AuthorizationKey, token)
}

// upload streams a file to the blob store, and then has the leader record its path.
func (p proxy) upload(w http.ResponseWriter, r *http.Request) {
	ref, err := client.StoreContent(p.callerContext(r, nil), p.control, r.Body)
	if err != nil {
		p.writeError(w, err)
		return
	}
	p.send(w, r, &weirv1.TrackRequest{Digest: ref.Digest, Bytes: uint64(ref.Bytes)})
}

func (p proxy) download(w http.ResponseWriter, r *http.Request) {
	address := r.PathValue("path")
	owner, file, err := ownerOf(address)
	if err != nil {
		writeError(w, err)
		return
	}
	stream, err := p.control.ReadFile(p.callerContext(r, nil), &weirv1.ReadFileRequest{Artifact: owner + "/" + file})
	if err != nil {
		p.writeError(w, err)
		return
	}
	first, err := stream.Recv()
	if err != nil {
		p.writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", cmp.Or(mime.TypeByExtension(path.Ext(file)), "application/octet-stream"))
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": path.Base(file)}))
	w.Header().Set("Content-Length", strconv.FormatUint(first.GetBytes(), 10)) // lets the client detect truncation
	for {
		message, err := stream.Recv()
		if err != nil {
			return
		}
		if _, err := w.Write(message.GetContent()); err != nil {
			return // The client disconnected.
		}
	}
}

// Handle serves a request that the proxy forwarded.
func (s *Service) Handle(ctx context.Context, req *weirv1.TrackRequest) (*weirv1.TrackResponse, error) {
	address, err := url.Parse("/api/" + req.GetPath())
	if err != nil {
		return nil, err
	}
	address.RawQuery = req.GetQuery()
	r := (&http.Request{
		Method: req.GetMethod(), URL: address, Header: make(http.Header), Body: io.NopCloser(bytes.NewReader(req.GetBody())), Host: "leader",
		Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
	}).WithContext(ctx)
	r.Header.Set(RequestHeader, req.GetRequestId())
	r.Header.Set(UserHeader, req.GetUser())
	if req.GetDigest() != "" {
		r.Header.Set(digestHeader, req.GetDigest())
		r.Header.Set(bytesHeader, strconv.FormatUint(req.GetBytes(), 10))
	}
	w := &responseBuffer{header: make(http.Header), status: http.StatusOK}
	s.ServeHTTP(w, r)
	return &weirv1.TrackResponse{Status: uint32(w.status), Body: w.body.Bytes()}, nil
}

// responseBuffer is an in-memory http.ResponseWriter.
type responseBuffer struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (b *responseBuffer) Header() http.Header { return b.header }

func (a *responseBuffer) WriteHeader(status int) { a.status = status }

func (a *responseBuffer) Write(content []byte) (int, error) { return a.body.Write(content) }
