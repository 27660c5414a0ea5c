package front

import (
	"crypto/tls"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/auth"
)

// Clients are authenticated from the request headers, before any of the body is read.

// callerKey is the context key for the connection's auth.Caller.
type callerKey struct{}

// admit authenticates a client. It returns the client's identity, or an error response if access is denied.
func (s *Server) admit(caller auth.Caller, token, path string) (*protocol.Visitor, *protocol.Answer) {
	rules := s.cfg.Rules()
	if rules == nil || (caller.Encrypted && isHealth(path)) {
		return nil, nil
	}
	caller.Token = token
	identity, rejection := rules.Admit(caller, time.Now())
	switch {
	case rejection == nil:
		return identity, nil
	case rejection.NeedsToken:
		return nil, protocol.Errorf(http.StatusUnauthorized, "%s", rejection.Message).Response()
	}
	return nil, protocol.Errorf(http.StatusForbidden, "%s", rejection.Message).Response()
}

// isHealth reports whether path is a health check. These need no token, because load balancers have none.
func isHealth(path string) bool {
	return path == "/v2/health/live" || path == "/v2/health/ready" || strings.HasPrefix(path, healthService)
}

func (s *Server) admitRequest(r *http.Request) (*protocol.Visitor, *protocol.Answer) {
	caller, _ := r.Context().Value(callerKey{}).(auth.Caller)
	return s.admit(caller, auth.Bearer(r.Header.Get("Authorization")), r.URL.Path)
}

// errEncrypted indicates that a connection starts with a TLS handshake.
var errEncrypted = errors.New("the connection is encrypted")

// serveTLS performs the TLS handshake and serves the connection.
func (s *Server) serveTLS(conn *handoffConn, caller auth.Caller) {
	caller.Encrypted = true
	tlsConn := tls.Server(conn, s.cfg.TLS())
	err := conn.SetDeadline(time.Now().Add(s.cfg.ReadTimeout))
	if err = errors.Join(err, tlsConn.Handshake(), conn.SetDeadline(time.Time{})); err != nil {
		s.cfg.Logger.Debug("TLS handshake failed", "caller", conn.RemoteAddr(), "error", err)
		_ = conn.Close() // The handshake error is already logged.
		return
	}
	s.serveConn(tlsConn, caller)
}
