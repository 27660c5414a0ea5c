package console

import (
	"context"
	"crypto/subtle"
	"embed"
	"errors"
	"html/template"
	"net/http"
	"net/url"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/security/pki"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

//go:embed login.html terminal.html onward.html login.css
var loginFiles embed.FS

var pages = template.Must(template.ParseFS(loginFiles, "*.html"))

// maxFormBytes exceeds the size of any code, token or URL.
const maxFormBytes = 64 << 10

// logIn shows the login form, and exchanges a code or token for a session.
func (s *server) logIn(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	if err := r.ParseForm(); err != nil {
		s.showLogin(w, r, http.StatusBadRequest, err)
		return
	}
	to := safeRedirect(r.Form.Get("to"))
	code := extractCode(r.Form.Get("code"))
	sess, loggedIn := s.signer.fromRequest(r)
	if code == "" && !loggedIn {
		s.showLogin(w, r, http.StatusOK, nil)
		return
	}
	if code == "" {
		if err := s.checkRevoked(r, sess); err != nil {
			http.SetCookie(w, s.signer.cookie(session{}, time.Now()))
			s.showLogin(w, r, http.StatusOK, err)
			return
		}
	}
	if code != "" {
		sess, err := s.authenticate(r, code)
		if err != nil && !loggedIn { // With a valid session, ignore the error: a reload resends a used code.
			s.showLogin(w, r, http.StatusForbidden, err)
			return
		}
		if err == nil {
			s.setSession(w, r, sess)
		}
	}
	http.Redirect(w, r, to, http.StatusSeeOther)
}

// checkRevoked returns an error if the token behind an unexpired session is no longer valid. Without this check, the
// login page and the console would redirect to each other forever.
func (s *server) checkRevoked(r *http.Request, sess session) error {
	if sess.token == "" {
		return nil
	}
	ctx := s.asBrowser(r.Context(), sess)
	if _, err := weirv1.NewControlClient(s.Leader).GetCaller(ctx, &weirv1.GetCallerRequest{}); status.Code(err) == codes.Unauthenticated {
		return errors.New("you were logged out: the token that you logged in with is no longer valid")
	}
	return nil
}

// extractCode returns the code or token in pasted input, which may be a whole login URL.
func extractCode(text string) string {
	text = strings.TrimSpace(text)
	if address, err := url.Parse(text); err == nil && address.Query().Get("code") != "" {
		return address.Query().Get("code")
	}
	return text
}

// safeRedirect returns its argument if that is a local path, and "/" otherwise. This prevents open redirects.
func safeRedirect(to string) string {
	address, err := url.Parse(to)
	isPath := err == nil && !address.IsAbs() && address.Host == "" && strings.HasPrefix(to, "/")
	if !isPath || strings.HasPrefix(to, "//") || strings.ContainsAny(to, "\\\t\r\n") {
		return "/"
	}
	return to
}

// authenticate returns the session for a login code, a user token or the cluster secret.
func (s *server) authenticate(r *http.Request, code string) (session, error) {
	expiry := time.Now().Add(sessionTTL)
	if subtle.ConstantTimeCompare([]byte(code), []byte(s.Token)) == 1 {
		return session{user: strings.TrimSpace(r.Form.Get("user")), expiry: expiry}, nil
	}
	if userToken, err := pki.ParseToken(code); err == nil {
		ctx := metadata.AppendToOutgoingContext(r.Context(), control.AuthorizationKey, "Bearer "+code)
		caller, err := weirv1.NewControlClient(s.Leader).GetCaller(ctx, &weirv1.GetCallerRequest{})
		return session{caller.GetUser(), minTime(expiry, caller.GetExpiresAt()), userToken.ID}, stripStatus(err)
	}
	response, err := weirv1.NewControlClient(s.Leader).UseLogin(s.asCoordinator(r.Context()), &weirv1.UseLoginRequest{Code: code})
	return session{response.GetUser(), minTime(expiry, response.GetExpiresAt()), response.GetToken()}, stripStatus(err)
}

// asCoordinator returns a context for calls that only coordinators may make.
func (s *server) asCoordinator(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, control.AuthorizationKey, "Bearer "+s.Token)
}

func minTime(a time.Time, b *timestamppb.Timestamp) time.Time {
	if b != nil && b.AsTime().Before(a) {
		return b.AsTime()
	}
	return a
}

// stripStatus reduces a gRPC error to its message.
func stripStatus(err error) error {
	if err == nil {
		return nil
	}
	return errors.New(status.Convert(err).Message())
}

func (s *server) showLogin(w http.ResponseWriter, r *http.Request, code int, problem error) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(code)
	// Writing fails only if the client disconnected.
	data := map[string]any{"Host": r.Host, "To": safeRedirect(r.Form.Get("to")), "Problem": problem, "Provider": s.SignIn.Name()}
	_ = pages.ExecuteTemplate(w, "login.html", data)
}

// logOut deletes the session cookie.
func (s *server) logOut(w http.ResponseWriter, r *http.Request) {
	http.SetCookie(w, s.signer.cookie(session{}, time.Now()))
	http.Redirect(w, r, "/login", http.StatusSeeOther)
}
