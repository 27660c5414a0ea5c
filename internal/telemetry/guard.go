package telemetry

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"strings"

	"github.com/weir-ml/weir/internal/security/pki"
)

// Guard authenticates remote callers, which must use TLS and a token. Local callers need neither. Programs of runs are
// treated as remote, because the metrics name the deployments of all teams.
type Guard struct {
	// Certificate returns the server's TLS certificate.
	Certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// May returns an error if the token does not authorize access.
	May func(ctx context.Context, token string) error
}

type connKey struct{}

func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

type unauthenticatedKey struct{}

// isUnauthenticated reports whether the caller may see only the overall health status.
func isUnauthenticated(ctx context.Context) bool { return ctx.Value(unauthenticatedKey{}) != nil }

// listen wraps listener to accept both TLS and plaintext connections.
func (g *Guard) listen(listener net.Listener) net.Listener {
	certificate := func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		return nil, errors.New("no TLS certificate is configured")
	}
	if g != nil {
		certificate = g.Certificate
	}
	return &pki.Listener{
		Listener: listener, TLS: pki.Server(certificate, []string{"http/1.1"}), Admit: func(*pki.Conn) error { return nil },
	}
}

func (g *Guard) protect(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, known := r.Context().Value(connKey{}).(*pki.Conn)
		token, hasToken := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
		isLocal := known && pki.IsLocal(conn)
		switch {
		case isLocal && !fromRun(conn):
			next.ServeHTTP(w, r)
		case r.URL.Path == "/livez" || r.URL.Path == "/readyz":
			next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), unauthenticatedKey{}, true)))
		case isLocal && (g == nil || conn.State() == nil):
			http.Error(w, "metrics and profiles are not available to processes inside a run; scrape them from outside a run", http.StatusForbidden)
		case g == nil:
			http.Error(w, "this endpoint accepts only local connections", http.StatusForbidden)
		case !known || conn.State() == nil:
			http.Error(w, "remote clients must use https://", http.StatusUpgradeRequired)
		case !hasToken:
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, "a token is required; create one with 'weir token create --role viewer'", http.StatusUnauthorized)
		default:
			if err := g.May(r.Context(), token); err != nil {
				http.Error(w, err.Error(), http.StatusForbidden)
				return
			}
			next.ServeHTTP(w, r)
		}
	})
}
