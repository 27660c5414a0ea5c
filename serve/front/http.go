package front

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/requestid"
)

// Request and response headers.
const (
	// HeaderLength is the length of the JSON part of a body. Binary tensors follow it.
	HeaderLength = "Inference-Header-Content-Length"
	// HeaderKey is the routing key of a request, such as a user id. See package traffic.
	HeaderKey = "Weir-Key"
	// These are the headers of W3C Trace Context.
	headerTraceParent = "Traceparent"
	headerTraceState  = "Tracestate"
	// These identify the version that served a request and, during a rollout, the token for feedback.
	headerVersion    = "Weir-Version"
	headerDigest     = "Weir-Digest"
	headerCheckpoint = "Weir-Checkpoint"
	headerPrediction = "Weir-Prediction"
)

// serveHTTP handles a non-gRPC request that net/http has parsed.
func (s *Server) serveHTTP(w http.ResponseWriter, r *http.Request) {
	if s.isClosing() {
		w.Header().Set("Connection", "close") // Over HTTP/2, this also makes the client reconnect.
	}
	body := body{limiter: s.cfg.Limiter}
	inUse := false // whether the handler may still read the body after it returns
	defer func() { body.release(inUse) }()
	request, a := newRequest(&requestHead{
		method: r.Method, path: r.URL.EscapedPath(), contentType: r.Header.Get("Content-Type"), contentEncoding: r.Header.Get("Content-Encoding"),
		acceptEncoding: r.Header.Get("Accept-Encoding"), jsonLength: r.Header.Get(HeaderLength), key: r.Header.Get(HeaderKey),
		trace: traceContext(r.Header),
	})
	id := requestid.OrNew(r.Header.Get(requestid.Header))
	identity, rejection := s.admitRequest(r)
	if rejection != nil {
		a = rejection
	}
	if a == nil {
		request.Visitor, request.RequestID = identity, id
		// A client that sent "Expect: 100-continue" holds the body back until it is read. Over HTTP/2, net/http hides that
		// header, and ends the stream of an unread body without closing the connection.
		a = s.shed(r.Context(), request, r.ContentLength, r.TLS != nil)
		if a != nil && r.ProtoMajor == 1 && r.Header.Get("Expect") == "" {
			_ = discardReader(r.Body, r.ContentLength) // After an error, net/http closes the connection.
		}
	}
	if a == nil && r.ContentLength != 0 {
		a = errorResponse(body.read(r.Body, r.ContentLength, s.cfg.MaxBodyBytes))
	}
	if a == nil {
		request.Body = body.bytes
		ctx, cancel := context.WithTimeout(r.Context(), s.cfg.ResponseTimeout)
		defer cancel()
		a = s.answer(ctx, request, r.TLS != nil)
		inUse = ctx.Err() != nil
	}
	setHeaders(request, id, a, w.Header().Set)
	w.WriteHeader(a.Code)
	_, _ = w.Write(a.Body) // An error means that the client disconnected.
}

// newRequest converts a head to a request without a body, or returns an error response.
func newRequest(h *requestHead) (*protocol.Request, *protocol.Answer) {
	deployment, version, path, ok := parsePath(h.path)
	if !ok {
		return nil, protocol.NoEndpoint(h.path).Response()
	}
	r := &protocol.Request{Deployment: deployment, Named: version, Method: h.method, Path: path, Key: h.key, Trace: h.trace, Header: protocol.Header{
		ContentType: h.contentType, ContentEncoding: h.contentEncoding, AcceptEncoding: h.acceptEncoding, JSONBytes: -1,
	}}
	if h.jsonLength != "" {
		var err error
		if r.Header.JSONBytes, err = strconv.Atoi(h.jsonLength); err != nil || r.Header.JSONBytes < 0 {
			return nil, protocol.Errorf(http.StatusBadRequest, "%s must be a number of bytes, got %q", HeaderLength, h.jsonLength).Response()
		}
	}
	return r, nil
}

// errorResponse converts an error to a response, and nil to nil.
func errorResponse(statusErr *protocol.StatusError) *protocol.Answer {
	if statusErr == nil {
		return nil
	}
	return statusErr.Response()
}

// setHeaders calls set for each response header. r is nil if the request could not be parsed.
func setHeaders(r *protocol.Request, requestID string, a *protocol.Answer, set func(name, value string)) {
	for _, field := range [...]struct{ name, value string }{
		{"Content-Type", a.Header.ContentType},
		{"Content-Encoding", a.Header.ContentEncoding},
		{"Allow", a.Allow},
		{requestid.Header, requestID},
	} {
		if field.value != "" {
			set(field.name, field.value)
		}
	}
	set("Content-Length", strconv.Itoa(len(a.Body)))
	if a.Header.JSONBytes >= 0 {
		set(HeaderLength, strconv.Itoa(a.Header.JSONBytes))
	}
	if a.Code == http.StatusUnauthorized {
		set("WWW-Authenticate", "Bearer")
	}
	if a.RetryAfter > 0 || a.Code == http.StatusTooManyRequests {
		set("Retry-After", strconv.Itoa(max(a.RetryAfter, 1)))
	}
	if a.Code < http.StatusBadRequest && r != nil {
		setVersionHeaders(set, r)
	}
}

// setVersionHeaders sets the headers that identify the serving version.
func setVersionHeaders(set func(name, value string), r *protocol.Request) {
	if r.Version.GetVersion() > 0 {
		set(headerVersion, strconv.FormatUint(r.Version.GetVersion(), 10))
		if digest := r.Version.GetDigest(); digest != "" {
			set(headerDigest, "sha256-"+digest) // the form used in URL paths
		}
		if point := r.Version.GetPoint(); point != "" {
			set(headerCheckpoint, point)
		}
	}
	if r.Prediction != "" {
		set(headerPrediction, r.Prediction)
	}
}

// parsePath splits an escaped URL path into the deployment, the version and the rest. If the path names no deployment,
// rest is what follows /v2/. ok is false if the path belongs to no supported protocol.
func parsePath(path string) (deployment, version, rest string, ok bool) {
	switch {
	case path == "/v2" || path == "/v2/":
		return "", "", "", true
	case path == "/v2/models/stats":
		return "", "", "models/stats", true
	case path == "/v1/models" || path == "/v1/models/":
		return "", "", ":models", true
	}
	if after, found := strings.CutPrefix(path, "/v2/models/"); found {
		deployment, rest, _ = strings.Cut(after, "/")
		if after, found := strings.CutPrefix(rest, "versions/"); found {
			version, rest, _ = strings.Cut(after, "/")
		}
	} else if after, found := strings.CutPrefix(path, "/v1/models/"); found {
		deployment, version, rest = parseV1(after)
	} else {
		rest, ok = strings.CutPrefix(path, "/v2/")
		return "", "", rest, ok
	}
	deployment, err := url.PathUnescape(deployment)
	if err != nil || deployment == "" {
		return "", "", "", false
	}
	version, err = url.PathUnescape(version)
	return deployment, version, rest, err == nil
}

// parseV1 parses the part of a path after /v1/models/: a name, an optional "/versions/3" or "/labels/champion", and an
// optional "/metadata" or verb such as ":predict".
func parseV1(path string) (deployment, version, rest string) {
	rest = protocol.PathStatusV1
	if before, found := strings.CutSuffix(path, "/metadata"); found {
		path, rest = before, protocol.PathMetadataV1
	} else if i := strings.LastIndexByte(path, ':'); i >= 0 && !strings.Contains(path[i:], "/") {
		path, rest = path[:i], path[i:]
	}
	deployment, after, _ := strings.Cut(path, "/")
	for _, prefix := range []string{"versions/", "labels/"} {
		if version, found := strings.CutPrefix(after, prefix); found {
			return deployment, version, rest
		}
	}
	if after != "" {
		return "", "", ""
	}
	return deployment, "", rest
}
