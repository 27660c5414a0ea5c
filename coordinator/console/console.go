// Package console serves the web console's files and authenticates browsers. Start with New.
//
// The pages use the interface of package httpapi like every other program. A browser has no place where a token is safe from scripts, so
// it has a cookie instead, and this package puts the token into its requests. The files are no secret: they are in every release.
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

// Config says what the door opens.
type Config struct {
	// Files are those of a built console.
	Files fs.FS
	// Token is that of the cluster: whoever is let in may do what it opens.
	Token string
	// Leader reaches the coordinator that knows which codes let somebody in.
	Leader grpc.ClientConnInterface
	// Hosts are the names of coordinators, as for package httpapi.
	Hosts []string
	// Bearer lets somebody call as whoever has the token with this id, until then.
	Bearer func(token string, until time.Time) string
	// Secure reports whether a request has come by TLS.
	Secure func(*http.Request) bool
	// SignIn is the provider of identities; nil without one.
	SignIn *oidc.Provider
	// Programs are paths that belong to the interface although they do not begin with /api/.
	Programs []string
}

// door is the console in front of the interface.
type door struct {
	Config
	seal  seal
	pages *files
	api   http.Handler
}

// New returns the console, with the HTTP interface behind it.
func New(cfg Config, api http.Handler) http.Handler {
	d := &door{Config: cfg, seal: newSeal(cfg.Token), pages: &files{from: cfg.Files}, api: api}
	own := http.NewServeMux()
	own.Handle("GET /", d.pages)
	own.HandleFunc("GET /login", d.logIn)
	own.HandleFunc("POST /login", d.logIn)
	own.HandleFunc("POST /logout", d.logOut)
	own.HandleFunc("GET "+terminalPath, d.showTerminal)
	own.HandleFunc("POST "+terminalPath, d.admitTerminal)
	own.HandleFunc("GET "+providerPath, d.signIn)
	own.HandleFunc("GET "+returnPath, d.signedIn)
	own.Handle("GET /login.css", &files{from: loginFiles})
	guarded := httpapi.Guard(cfg.Hosts, strict(own))
	commands := http.NewServeMux()
	commands.HandleFunc("POST "+OpenPath, d.openTerminal)
	commands.HandleFunc("POST "+TakePath, d.takeTerminal)
	terminals := httpapi.Guard(cfg.Hosts, commands)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, pattern := commands.Handler(r); pattern != "" {
			terminals.ServeHTTP(w, r)
			return
		}
		if _, pattern := own.Handler(r); pattern == "" || strings.HasPrefix(r.URL.Path, "/api/") || slices.Contains(cfg.Programs, r.URL.Path) {
			d.serveAPI(w, r)
			return
		}
		guarded.ServeHTTP(w, r)
	})
}

// serveAPI answers a browser with a session as if it had sent the token. Requests with a token of their own stay as they are.
func (d *door) serveAPI(w http.ResponseWriter, r *http.Request) {
	if who, ok := d.seal.of(r); ok && r.Header.Get(httpapi.Authorization) == "" {
		if !fromOwnPage(r) {
			httpapi.Refuse(w, http.StatusForbidden, "permission_denied", "the session cookie is only valid for console pages; programs must send a token, see 'weir api --help'")
			return
		}
		r = r.Clone(r.Context())
		r.Header.Set(httpapi.Authorization, d.authorization(who))
		r.Header.Set(httpapi.UserHeader, who.user)
	}
	d.api.ServeHTTP(w, r)
}

// authorization returns the header with which a coordinator calls for a browser.
func (d *door) authorization(who session) string {
	if who.token == "" {
		return "Bearer " + d.Token
	}
	return "Bearer " + d.Bearer(who.token, who.until)
}

// policy lets a page load what comes with it, and speak to whoever has sent it. Browsers that know trusted types refuse to make elements or scripts
// of a text, but for the one script that web/src/api/events.ts names. So nothing that users have written can become a part of a page.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; img-src 'self' data:; connect-src 'self'; " +
	"worker-src 'self'; manifest-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types weir"

// strict tells browsers what pages may do, and takes forms from these pages alone.
func strict(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Content-Security-Policy", policy)
		header.Set("Referrer-Policy", "same-origin")
		header.Set("Cross-Origin-Opener-Policy", "same-origin")
		header.Set("Cross-Origin-Resource-Policy", "same-origin")
		if r.Method == http.MethodPost && !fromOwnPage(r) {
			http.Error(w, "This form can only be submitted from the console.", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// fromOwnPage reports whether a browser sends a request for a page of this console, or because somebody typed its address. A page on
// another port of the same host is somebody else, although it gets the same cookies.
func fromOwnPage(r *http.Request) bool {
	site := r.Header.Get("Sec-Fetch-Site")
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return site == "" || site == "same-origin" || site == "none"
	}
	// httpapi.Guard compares the origin, where there is one.
	return r.Header.Get("Origin") != "" && (site == "" || site == "same-origin")
}
