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

// Guard decides what callers from other machines see. They encrypt and have a token; callers on this machine need neither.
// Programs of runs count as callers from other machines, because the series name the deployments of all teams.
type Guard struct {
	// Certificate is what the process shows of itself.
	Certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error)
	// May returns an error if the bearer of a token may not look.
	May func(ctx context.Context, token string) error
}

type connKey struct{}

func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

type strangerKey struct{}

// isStranger reports whether a caller may know only whether the process is ready.
func isStranger(ctx context.Context) bool { return ctx.Value(strangerKey{}) != nil }

// listen takes TLS and plain connections.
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
		token, bears := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
		local := known && pki.ThisMachine(conn)
		switch {
		case local && !fromRun(conn):
			next.ServeHTTP(w, r)
		case r.URL.Path == "/livez" || r.URL.Path == "/readyz":
			next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), strangerKey{}, true)))
		case local && (g == nil || conn.State() == nil):
			http.Error(w, "metrics and profiles are not available to processes inside a run; scrape them from outside a run", http.StatusForbidden)
		case g == nil:
			http.Error(w, "this endpoint accepts only local connections", http.StatusForbidden)
		case !known || conn.State() == nil:
			http.Error(w, "remote clients must use https://", http.StatusUpgradeRequired)
		case !bears:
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
