package console

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/oidc"
)

const (
	providerPath = "/login/provider"
	returnPath   = "/login/provider/return"
	// attemptTime is how long somebody may take to sign in.
	attemptTime = 10 * time.Minute
)

// onTheWay is what a browser keeps while it is at the provider.
type onTheWay struct {
	oidc.Attempt
	To    string
	Until time.Time
}

// signIn sends a browser to the provider of identities.
func (d *door) signIn(w http.ResponseWriter, r *http.Request) {
	if d.SignIn == nil {
		http.Redirect(w, r, "/login", http.StatusSeeOther)
		return
	}
	address, attempt, err := d.SignIn.Begin(r.Context(), d.address(r, returnPath))
	if err != nil {
		d.showLogin(w, r, http.StatusBadGateway, err)
		return
	}
	now := time.Now()
	content, _ := json.Marshal(onTheWay{attempt, ownPath(r.FormValue("to")), now.Add(attemptTime)}) // texts and a time
	cookie := d.seal.onTheWay().cookie(session{user: string(content), until: now.Add(attemptTime)}, now)
	// The provider leads the browser back, and strict cookies stay at home then.
	cookie.Path, cookie.SameSite, cookie.Secure = returnPath, http.SameSiteLaxMode, d.Secure(r)
	http.SetCookie(w, cookie)
	http.Redirect(w, r, address, http.StatusSeeOther)
}

// signedIn takes a browser that comes back.
func (d *door) signedIn(w http.ResponseWriter, r *http.Request) {
	var way onTheWay
	if kept, ok := d.seal.onTheWay().of(r); ok {
		_ = json.Unmarshal([]byte(kept.user), &way) // An attempt without state is refused below.
	}
	http.SetCookie(w, &http.Cookie{Name: d.seal.onTheWay().name(), Path: returnPath, MaxAge: -1})
	if d.SignIn == nil {
		http.Redirect(w, r, "/login", http.StatusSeeOther)
		return
	}
	who, err := d.SignIn.Finish(r.Context(), d.address(r, returnPath), way.Attempt, r.URL.Query())
	if err != nil {
		d.showLogin(w, r, http.StatusForbidden, err)
		return
	}
	answer, err := weirv1.NewControlClient(d.Leader).SignIn(d.asCoordinator(r.Context()), &weirv1.SignInRequest{
		Person: &weirv1.Person{Name: who.Name, Issuer: who.Issuer, Subject: who.Subject, Email: who.Email}, Claims: who.Claims,
	})
	if err != nil {
		d.showLogin(w, r, http.StatusForbidden, said(err))
		return
	}
	d.letIn(w, r, session{user: who.Name, until: answer.GetExpiresAt().AsTime(), token: answer.GetToken()})
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	// A redirect would still count as the provider's, and come without the new cookie.
	_ = pages.ExecuteTemplate(w, "onward.html", map[string]any{"To": ownPath(way.To)}) // whoever has gone needs no answer
}

// address returns that of a page as the browser knows it.
func (d *door) address(r *http.Request, path string) string {
	scheme := "http"
	if d.Secure(r) {
		scheme = "https"
	}
	return (&url.URL{Scheme: scheme, Host: strings.ToLower(r.Host), Path: path}).String()
}

// letIn gives a browser its cookie.
func (d *door) letIn(w http.ResponseWriter, r *http.Request, who session) {
	cookie := d.seal.cookie(who, time.Now())
	cookie.Secure = d.Secure(r)
	http.SetCookie(w, cookie)
}
