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
	// signInTimeout is how long a user has to complete a sign-in.
	signInTimeout = 10 * time.Minute
)

// signInState is stored in a cookie while the browser is at the identity provider.
type signInState struct {
	oidc.Attempt
	To    string
	Until time.Time
}

// signIn redirects a browser to the identity provider.
func (s *server) signIn(w http.ResponseWriter, r *http.Request) {
	if s.SignIn == nil {
		http.Redirect(w, r, "/login", http.StatusSeeOther)
		return
	}
	address, attempt, err := s.SignIn.Begin(r.Context(), s.externalURL(r, returnPath))
	if err != nil {
		s.showLogin(w, r, http.StatusBadGateway, err)
		return
	}
	now := time.Now()
	content, _ := json.Marshal(signInState{attempt, safeRedirect(r.FormValue("to")), now.Add(signInTimeout)}) // cannot fail
	cookie := s.signer.forSignIn().cookie(session{user: string(content), expiry: now.Add(signInTimeout)}, now)
	// The redirect back from the provider is cross-site, so a strict cookie would not be sent.
	cookie.Path, cookie.SameSite, cookie.Secure = returnPath, http.SameSiteLaxMode, s.Secure(r)
	http.SetCookie(w, cookie)
	http.Redirect(w, r, address, http.StatusSeeOther)
}

// finishSignIn handles the callback from the identity provider.
func (s *server) finishSignIn(w http.ResponseWriter, r *http.Request) {
	var pending signInState
	if saved, ok := s.signer.forSignIn().fromRequest(r); ok {
		_ = json.Unmarshal([]byte(saved.user), &pending) // An attempt without state is rejected below.
	}
	http.SetCookie(w, &http.Cookie{Name: s.signer.forSignIn().name(), Path: returnPath, MaxAge: -1})
	if s.SignIn == nil {
		http.Redirect(w, r, "/login", http.StatusSeeOther)
		return
	}
	sess, err := s.SignIn.Finish(r.Context(), s.externalURL(r, returnPath), pending.Attempt, r.URL.Query())
	if err != nil {
		s.showLogin(w, r, http.StatusForbidden, err)
		return
	}
	response, err := weirv1.NewControlClient(s.Leader).SignIn(s.asCoordinator(r.Context()), &weirv1.SignInRequest{
		Person: &weirv1.Person{Name: sess.Name, Issuer: sess.Issuer, Subject: sess.Subject, Email: sess.Email}, Claims: sess.Claims,
	})
	if err != nil {
		s.showLogin(w, r, http.StatusForbidden, stripStatus(err))
		return
	}
	s.setSession(w, r, session{user: sess.Name, expiry: response.GetExpiresAt().AsTime(), token: response.GetToken()})
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	// Return a page, because a redirect would still count as cross-site and omit the new strict cookie.
	_ = pages.ExecuteTemplate(w, "onward.html", map[string]any{"To": safeRedirect(pending.To)}) // fails only if the client disconnected
}

// externalURL returns the absolute URL of a path as the browser sees it.
func (s *server) externalURL(r *http.Request, path string) string {
	scheme := "http"
	if s.Secure(r) {
		scheme = "https"
	}
	return (&url.URL{Scheme: scheme, Host: strings.ToLower(r.Host), Path: path}).String()
}

// setSession sets the session cookie.
func (s *server) setSession(w http.ResponseWriter, r *http.Request, sess session) {
	cookie := s.signer.cookie(sess, time.Now())
	cookie.Secure = s.Secure(r)
	http.SetCookie(w, cookie)
}
