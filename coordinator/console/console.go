// Package console serves the web console's files and authenticates browsers. Start with New.
//
// The console uses the API of package httpapi like any other client. A browser cannot hide a token from scripts, so it
// gets an HttpOnly session cookie instead, which this package exchanges for a token on each request. The static files
// need no authentication, since they ship with every release.
package console

import (
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/coordinator/httpapi"
	"github.com/weir-ml/weir/internal/security/oidc"
	"google.golang.org/grpc"
)

// Config configures the console.
type Config struct {
	// Files is the built console.
	Files fs.FS
	// Token is the cluster secret. It signs sessions and authenticates the coordinator's own calls.
	Token string
	// Leader is a connection to the leader, which verifies login codes.
	Leader grpc.ClientConnInterface
	// Hosts are the coordinators' host names, as for httpapi.New.
	Hosts []string
	// Bearer returns a credential that acts as the token with this id until the given time.
	Bearer func(token string, expiry time.Time) string
	// Secure reports whether a request arrived over TLS.
	Secure func(*http.Request) bool
	// SignIn is the OIDC identity provider, or nil.
	SignIn *oidc.Provider
	// Programs lists the API paths that do not start with /api/.
	Programs []string
}

// server serves the console and passes API requests on to api.
type server struct {
	Config
	signer signer
	pages  *fileServer
	api    http.Handler
}

// New returns a handler that serves the console and forwards all other requests to api.
func New(cfg Config, api http.Handler) http.Handler {
	s := &server{Config: cfg, signer: newSigner(cfg.Token), pages: &fileServer{fsys: cfg.Files}, api: api}
	pagesMux := http.NewServeMux()
	pagesMux.Handle("GET /", s.pages)
	pagesMux.HandleFunc("GET /login", s.logIn)
	pagesMux.HandleFunc("POST /login", s.logIn)
	pagesMux.HandleFunc("POST /logout", s.logOut)
	pagesMux.HandleFunc("GET "+terminalPath, s.showTerminal)
	pagesMux.HandleFunc("POST "+terminalPath, s.admitTerminal)
	pagesMux.HandleFunc("GET "+providerPath, s.signIn)
	pagesMux.HandleFunc("GET "+returnPath, s.finishSignIn)
	pagesMux.Handle("GET /login.css", &fileServer{fsys: loginFiles})
	guarded := httpapi.Guard(cfg.Hosts, securityHeaders(pagesMux))
	terminalMux := http.NewServeMux()
	terminalMux.HandleFunc("POST "+OpenPath, s.openTerminal)
	terminalMux.HandleFunc("POST "+TakePath, s.takeTerminal)
	terminalHandler := httpapi.Guard(cfg.Hosts, terminalMux)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, pattern := terminalMux.Handler(r); pattern != "" {
			terminalHandler.ServeHTTP(w, r)
			return
		}
		if _, pattern := pagesMux.Handler(r); pattern == "" || strings.HasPrefix(r.URL.Path, "/api/") || slices.Contains(cfg.Programs, r.URL.Path) {
			s.serveAPI(w, r)
			return
		}
		guarded.ServeHTTP(w, r)
	})
}

// serveAPI replaces a session cookie with an Authorization header, unless the request already has one.
func (s *server) serveAPI(w http.ResponseWriter, r *http.Request) {
	if sess, ok := s.signer.fromRequest(r); ok && r.Header.Get(httpapi.Authorization) == "" {
		if !isSameOrigin(r) {
			httpapi.WriteError(w, http.StatusForbidden, "permission_denied",
				"the session cookie is only valid for console pages; programs must send a token, see 'weir api --help'")
			return
		}
		r = r.Clone(r.Context())
		r.Header.Set(httpapi.Authorization, s.authorization(sess))
		r.Header.Set(httpapi.UserHeader, sess.user)
	}
	s.api.ServeHTTP(w, r)
}

// authorization returns the Authorization header value for a session.
func (s *server) authorization(sess session) string {
	if sess.token == "" {
		return "Bearer " + s.Token
	}
	return "Bearer " + s.Bearer(sess.token, sess.expiry)
}

// contentSecurityPolicy restricts pages to same-origin resources. Trusted Types block creating elements or scripts from
// strings, except for the one script that web/src/api/events.ts loads, so user content cannot be injected into a page.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; img-src 'self' data:; connect-src 'self'; " +
	"worker-src 'self'; manifest-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types weir"

// securityHeaders sets the security headers, and rejects cross-origin form posts (CSRF).
func securityHeaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Content-Security-Policy", contentSecurityPolicy)
		header.Set("Referrer-Policy", "same-origin")
		header.Set("Cross-Origin-Opener-Policy", "same-origin")
		header.Set("Cross-Origin-Resource-Policy", "same-origin")
		if r.Method == http.MethodPost && !isSameOrigin(r) {
			http.Error(w, "This form can only be submitted from the console.", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isSameOrigin reports whether a request comes from a console page or from direct navigation. A page on another port of
// the same host is cross-origin, although the browser sends it the same cookies.
func isSameOrigin(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return site == "" || site == "same-origin" || site == "none"
	}
	// httpapi.Guard checks the value of Origin.
	return r.Header.Get("Origin") != "" && (site == "" || site == "same-origin")
}
