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

// maxFormBytes is more than codes, tokens and addresses have.
const maxFormBytes = 64 << 10

// logIn shows what lets a browser in, and takes it.
func (d *door) logIn(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	if err := r.ParseForm(); err != nil {
		d.showLogin(w, r, http.StatusBadRequest, err)
		return
	}
	to := ownPath(r.Form.Get("to"))
	code := codeIn(r.Form.Get("code"))
	who, known := d.seal.of(r)
	if code == "" && !known {
		d.showLogin(w, r, http.StatusOK, nil)
		return
	}
	if code == "" {
		if err := d.refused(r, who); err != nil {
			http.SetCookie(w, d.seal.cookie(session{}, time.Now()))
			d.showLogin(w, r, http.StatusOK, err)
			return
		}
	}
	if code != "" {
		who, err := d.admit(r, code)
		if err != nil && !known { // A page that was loaded twice may have used the code.
			d.showLogin(w, r, http.StatusForbidden, err)
			return
		}
		if err == nil {
			d.letIn(w, r, who)
		}
	}
	http.Redirect(w, r, to, http.StatusSeeOther)
}

// refused returns why a session opens nothing any more, although its time is not over: somebody has ended its token. Without this question the
// login would send the browser back to a page that sends it here.
func (d *door) refused(r *http.Request, who session) error {
	if who.token == "" {
		return nil
	}
	ctx := metadata.AppendToOutgoingContext(r.Context(), control.AuthorizationKey, d.authorization(who))
	if _, err := weirv1.NewControlClient(d.Leader).GetCaller(ctx, &weirv1.GetCallerRequest{}); status.Code(err) == codes.Unauthenticated {
		return errors.New("you were logged out: the token that you logged in with is no longer valid")
	}
	return nil
}

// codeIn returns the code or token in what somebody has pasted, which may be the whole address.
func codeIn(text string) string {
	text = strings.TrimSpace(text)
	if address, err := url.Parse(text); err == nil && address.Query().Get("code") != "" {
		return address.Query().Get("code")
	}
	return text
}

// ownPath returns a path of this console, for a browser that was on its way there.
func ownPath(to string) string {
	address, err := url.Parse(to)
	if err != nil || address.IsAbs() || address.Host != "" || !strings.HasPrefix(to, "/") || strings.HasPrefix(to, "//") || strings.ContainsAny(to, "\\\t\r\n") {
		return "/"
	}
	return to
}

// admit returns who may come in with a code, or with a token.
func (d *door) admit(r *http.Request, code string) (session, error) {
	until := time.Now().Add(sessionTime)
	if subtle.ConstantTimeCompare([]byte(code), []byte(d.Token)) == 1 {
		return session{user: strings.TrimSpace(r.Form.Get("user")), until: until}, nil
	}
	if own, err := pki.ParseToken(code); err == nil {
		ctx := metadata.AppendToOutgoingContext(r.Context(), control.AuthorizationKey, "Bearer "+code)
		caller, err := weirv1.NewControlClient(d.Leader).GetCaller(ctx, &weirv1.GetCallerRequest{})
		return session{caller.GetUser(), earlier(until, caller.GetExpiresAt()), own.ID}, said(err)
	}
	used, err := weirv1.NewControlClient(d.Leader).UseLogin(d.asCoordinator(r.Context()), &weirv1.UseLoginRequest{Code: code})
	if status.Code(err) == codes.Unimplemented {
		return session{}, errors.New("the leader runs an older release that does not support login codes; use the token from 'weir api --token'")
	}
	return session{used.GetUser(), earlier(until, used.GetExpiresAt()), used.GetToken()}, said(err)
}

// asCoordinator returns a context for calls that only coordinators may make.
func (d *door) asCoordinator(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, control.AuthorizationKey, "Bearer "+d.Token)
}

func earlier(a time.Time, b *timestamppb.Timestamp) time.Time {
	if b != nil && b.AsTime().Before(a) {
		return b.AsTime()
	}
	return a
}

// said returns the words of a coordinator alone.
func said(err error) error {
	if err == nil {
		return nil
	}
	return errors.New(status.Convert(err).Message())
}

func (d *door) showLogin(w http.ResponseWriter, r *http.Request, code int, problem error) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(code)
	// Whoever has gone needs no answer.
	_ = pages.ExecuteTemplate(w, "login.html", map[string]any{"Host": r.Host, "To": ownPath(r.Form.Get("to")), "Problem": problem, "Provider": d.SignIn.Name()})
}

// logOut lets a browser forget that it was let in.
func (d *door) logOut(w http.ResponseWriter, r *http.Request) {
	http.SetCookie(w, d.seal.cookie(session{}, time.Now()))
	http.Redirect(w, r, "/login", http.StatusSeeOther)
}
