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

// welcoming is a leader that lets everybody in who has signed in.
type welcoming struct {
	grpc.ClientConnInterface
	who *weirv1.SignInRequest
}

func (w *welcoming) Invoke(_ context.Context, _ string, request, reply any, _ ...grpc.CallOption) error {
	w.who = request.(*weirv1.SignInRequest)
	answer := reply.(*weirv1.SignInResponse)
	answer.Token, answer.ExpiresAt = "t1", timestamppb.New(time.Now().Add(time.Hour))
	return nil
}

func TestABrowserSignsIn(t *testing.T) {
	issuer := oidctest.New(t)
	provider, err := oidc.New(oidc.Config{Issuer: issuer.URL, ClientID: "weir"})
	if err != nil {
		t.Fatal(err)
	}
	leader := &welcoming{}
	api := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, r.Header.Get(httpapi.Authorization))
	})
	h := New(Config{
		Files: fstest.MapFS{"index.html": {Data: []byte("<!doctype html>")}}, Token: "secret", Leader: leader, SignIn: provider,
		Secure: func(*http.Request) bool { return true }, Bearer: func(token string, _ time.Time) string { return "for " + token },
	}, api)
	if page := textOf(t, send(h, "GET", "/login?to=/runs/7", "")); !strings.Contains(page, `href="/login/provider?to=%2fruns%2f7"`) {
		t.Errorf("the page lacks a way to the provider:\n%s", page)
	}
	away := send(h, "GET", "/login/provider?to=/runs/7", "")
	asked, err := url.Parse(away.Header.Get("Location"))
	if err != nil || away.StatusCode != http.StatusSeeOther || asked.Query().Get("redirect_uri") != "https://"+host+"/login/provider/return" || len(away.Cookies()) != 1 {
		t.Fatalf("%s, to %s", away.Status, asked)
	}
	issuer.Challenge, issuer.Claims["nonce"] = asked.Query().Get("code_challenge"), asked.Query().Get("nonce")
	way := away.Cookies()[0]
	// What everybody gets is no session, under whatever name it comes back.
	for _, name := range []string{way.Name, newSeal("secret").name()} {
		if text := textOf(t, send(h, "GET", "/api/v1/runs", "", "Cookie", name+"="+way.Value)); text != "" {
			t.Errorf("somebody on the way to the provider calls with %q", text)
		}
	}
	back := "/login/provider/return?" + url.Values{"state": {asked.Query().Get("state")}, "code": {oidctest.Code}}.Encode()
	if other := send(h, "GET", back, ""); other.StatusCode != http.StatusForbidden || leader.who != nil {
		t.Errorf("another browser with the same answer: %s", other.Status)
	}
	in := send(h, "GET", back, "", "Cookie", way.Name+"="+way.Value, "Sec-Fetch-Site", "cross-site")
	if text := textOf(t, in); in.StatusCode != http.StatusOK || !strings.Contains(text, "url=/runs/7") || leader.who.GetPerson().GetName() != "anna@example.com" {
		t.Fatalf("%s, %v:\n%s", in.Status, leader.who, text)
	}
	for _, cookie := range in.Cookies() {
		if cookie.MaxAge < 0 {
			continue
		}
		if !cookie.Secure || !cookie.HttpOnly || cookie.SameSite != http.SameSiteStrictMode {
			t.Errorf("others get %v", cookie)
		}
		if text := textOf(t, send(h, "GET", "/api/v1/runs", "", "Cookie", cookie.Name+"="+cookie.Value)); text != "Bearer for t1" {
			t.Errorf("the browser calls with %q", text)
		}
		return
	}
	t.Error("the browser gets no cookie")
}
