package front

import (
	"context"
	"net/http"
	"strconv"

	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/protocol"
)

// Headers of requests and answers.
const (
	// HeaderLength says how much of a body is JSON; binary tensors follow it.
	HeaderLength = "Inference-Header-Content-Length"
	// HeaderKey names what the caller's request is about, such as a user: see package traffic.
	HeaderKey = "Weir-Key"
	// These name who has answered: the number of the version, its digest, and in a trial what feedback gives back.
	headerVersion    = "Weir-Version"
	headerDigest     = "Weir-Digest"
	headerCheckpoint = "Weir-Checkpoint"
	headerPrediction = "Weir-Prediction"
)

// serveHTTP answers what package net/http has read.
func (s *Server) serveHTTP(w http.ResponseWriter, r *http.Request) {
	if s.draining.Load() {
		w.Header().Set("Connection", "close") // Over HTTP/2 this lets the client open another one.
	}
	body := body{room: s.cfg.Room}
	inUse := false // after the answer
	defer func() { body.release(inUse) }()
	request, a := newRequest(&head{
		method: r.Method, path: r.URL.EscapedPath(), contentType: r.Header.Get("Content-Type"), contentEncoding: r.Header.Get("Content-Encoding"),
		acceptEncoding: r.Header.Get("Accept-Encoding"), jsonLength: r.Header.Get(HeaderLength), key: r.Header.Get(HeaderKey),
	})
	visitor, refusal := s.admitRequest(r)
	if refusal != nil {
		a = refusal
	}
	if a == nil && r.ContentLength != 0 {
		a = refused(body.read(r.Body, r.ContentLength, s.cfg.MaxBodyBytes))
	}
	if a == nil {
		request.Body, request.Visitor = body.bytes, visitor
		ctx, cancel := context.WithTimeout(r.Context(), s.cfg.AnswerTimeout)
		defer cancel()
		a = s.cfg.Handler.Answer(ctx, request)
		inUse = ctx.Err() != nil
	}
	fields(request, a, w.Header().Set)
	w.WriteHeader(a.Code)
	_, _ = w.Write(a.Body) // a client that has gone needs no answer
}

// newRequest returns a request without its body, or an answer that refuses it.
func newRequest(h *head) (*mux.Request, *mux.Answer) {
	deployment, version, path, ok := parsePath(h.path)
	if !ok {
		return nil, protocol.RefusePlace(h.path).Answer()
	}
	r := &mux.Request{Deployment: deployment, Named: version, Method: h.method, Path: path, Key: h.key, Header: mux.Header{
		ContentType: h.contentType, ContentEncoding: h.contentEncoding, AcceptEncoding: h.acceptEncoding, JSONBytes: -1,
	}}
	if h.jsonLength != "" {
		var err error
		if r.Header.JSONBytes, err = strconv.Atoi(h.jsonLength); err != nil || r.Header.JSONBytes < 0 {
			return nil, protocol.Refuse(http.StatusBadRequest, "%s must be a number of bytes, got %q", HeaderLength, h.jsonLength).Answer()
		}
	}
	return r, nil
}

// refused returns the answer for a refusal; nil for none.
func refused(r *protocol.Refusal) *mux.Answer {
	if r == nil {
		return nil
	}
	return r.Answer()
}

// fields tells the headers of an answer. The request is nil if it could not be read.
func fields(r *mux.Request, a *mux.Answer, set func(name, value string)) {
	for _, field := range [...]struct{ name, value string }{
		{"Content-Type", a.Header.ContentType}, {"Content-Encoding", a.Header.ContentEncoding}, {"Allow", a.Allow},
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
		tellVersion(set, r)
	}
}

// tellVersion names who has answered.
func tellVersion(set func(name, value string), r *mux.Request) {
	if r.Version.GetVersion() > 0 {
		set(headerVersion, strconv.FormatUint(r.Version.GetVersion(), 10))
		if digest := r.Version.GetDigest(); digest != "" {
			set(headerDigest, "sha256-"+digest) // as a path takes it
		}
		if point := r.Version.GetPoint(); point != "" {
			set(headerCheckpoint, point)
		}
	}
	if r.Prediction != "" {
		set(headerPrediction, r.Prediction)
	}
}
