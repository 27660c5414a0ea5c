package front

import (
	"crypto/tls"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/weir-ml/weir/internal/serve/auth"
	"github.com/weir-ml/weir/internal/serve/mux"
	"github.com/weir-ml/weir/serve/protocol"
)

// Callers are let in before anything of their requests but the head is read.

// callerKey is where the context of a request has the door.Caller of its connection.
type callerKey struct{}

// admit returns who asks, or the answer for those who may not.
func (s *Server) admit(caller auth.Caller, token, path string) (*auth.Visitor, *mux.Answer) {
	rules := s.cfg.Rules()
	if rules == nil || caller.Encrypted && isHealth(path) {
		return nil, nil
	}
	caller.Token = token
	visitor, refusal := rules.Admit(caller, time.Now())
	switch {
	case refusal == nil:
		return visitor, nil
	case refusal.Unknown:
		return nil, protocol.Refuse(http.StatusUnauthorized, "%s", refusal.Message).Answer()
	}
	return nil, protocol.Refuse(http.StatusForbidden, "%s", refusal.Message).Answer()
}

// isHealth reports whether a path says no more than whether the process works. Load balancers have no tokens.
func isHealth(path string) bool {
	return path == "/v2/health/live" || path == "/v2/health/ready" || strings.HasPrefix(path, healthService)
}

func (s *Server) admitRequest(r *http.Request) (*auth.Visitor, *mux.Answer) {
	caller, _ := r.Context().Value(callerKey{}).(auth.Caller)
	return s.admit(caller, auth.Bearer(r.Header.Get("Authorization")), r.URL.Path)
}

// errEncrypted says that a connection begins with a handshake.
var errEncrypted = errors.New("the connection is encrypted")

// decrypt answers the requests within a connection by TLS.
func (s *Server) decrypt(conn *passed, caller auth.Caller) {
	caller.Encrypted = true
	encrypted := tls.Server(conn, s.cfg.TLS())
	err := conn.SetDeadline(time.Now().Add(s.cfg.ReadTimeout))
	if err = errors.Join(err, encrypted.Handshake(), conn.SetDeadline(time.Time{})); err != nil {
		s.cfg.Logger.Debug("TLS handshake failed", "caller", conn.RemoteAddr(), "error", err)
		_ = conn.Close() // it was of no use
		return
	}
	s.converse(encrypted, caller)
}
