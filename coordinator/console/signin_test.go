package console

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/httpapi"
	"github.com/weir-ml/weir/internal/security/oidc"
	"github.com/weir-ml/weir/internal/security/oidc/oidctest"
)

// signInLeader accepts every sign-in, and records the last one.
type signInLeader struct {
	grpc.ClientConnInterface
	request *weirv1.SignInRequest
}

func (l *signInLeader) Invoke(_ context.Context, _ string, request, reply any, _ ...grpc.CallOption) error {
	l.request = request.(*weirv1.SignInRequest)
	response := reply.(*weirv1.SignInResponse)
	response.Token, response.ExpiresAt = "t1", timestamppb.New(time.Now().Add(time.Hour))
	return nil
}

func TestOIDCSignIn(t *testing.T) {
	issuer := oidctest.New(t)
	provider, err := oidc.New(oidc.Config{Issuer: issuer.URL, ClientID: "weir"})
	if err != nil {
		t.Fatal(err)
	}
	leader := &signInLeader{}
	api := http.HandlerFunc(func(l http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(l, r.Header.Get(httpapi.Authorization))
	})
	h := New(Config{
		Files: fstest.MapFS{"index.html": {Data: []byte("<!doctype html>")}}, Token: "secret", Leader: leader, SignIn: provider,
		Secure: func(*http.Request) bool { return true }, Bearer: func(token string, _ time.Time) string { return "for " + token },
	}, api)
	if page := textOf(t, send(h, "GET", "/login?to=/runs/7", "")); !strings.Contains(page, `href="/login/provider?to=%2fruns%2f7"`) {
		t.Errorf("the page has no link to the provider:\n%s", page)
	}
	redirect := send(h, "GET", "/login/provider?to=/runs/7", "")
	authURL, err := url.Parse(redirect.Header.Get("Location"))
	if err != nil || redirect.StatusCode != http.StatusSeeOther || authURL.Query().Get("redirect_uri") != "https://"+host+"/login/provider/return" || len(redirect.Cookies()) != 1 {
		t.Fatalf("%s, to %s", redirect.Status, authURL)
	}
	issuer.Challenge, issuer.Claims["nonce"] = authURL.Query().Get("code_challenge"), authURL.Query().Get("nonce")
	pending := redirect.Cookies()[0]
	// The sign-in cookie must not work as a session under either name.
	for _, name := range []string{pending.Name, newSigner("secret").name()} {
		if text := textOf(t, send(h, "GET", "/api/v1/runs", "", "Cookie", name+"="+pending.Value)); text != "" {
			t.Errorf("the sign-in cookie authenticated as %q", text)
		}
	}
	callback := "/login/provider/return?" + url.Values{"state": {authURL.Query().Get("state")}, "code": {oidctest.Code}}.Encode()
	if other := send(h, "GET", callback, ""); other.StatusCode != http.StatusForbidden || leader.request != nil {
		t.Errorf("callback without the sign-in cookie: %s", other.Status)
	}
	in := send(h, "GET", callback, "", "Cookie", pending.Name+"="+pending.Value, "Sec-Fetch-Site", "cross-site")
	if text := textOf(t, in); in.StatusCode != http.StatusOK || !strings.Contains(text, "url=/runs/7") || leader.request.GetPerson().GetName() != "anna@example.com" {
		t.Fatalf("%s, %v:\n%s", in.Status, leader.request, text)
	}
	for _, cookie := range in.Cookies() {
		if cookie.MaxAge < 0 {
			continue
		}
		if !cookie.Secure || !cookie.HttpOnly || cookie.SameSite != http.SameSiteStrictMode {
			t.Errorf("cookie is not Secure, HttpOnly and SameSite=Strict: %v", cookie)
		}
		if text := textOf(t, send(h, "GET", "/api/v1/runs", "", "Cookie", cookie.Name+"="+cookie.Value)); text != "Bearer for t1" {
			t.Errorf("the browser calls with %q", text)
		}
		return
	}
	t.Error("the browser gets no cookie")
}
