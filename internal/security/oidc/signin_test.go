package oidc_test

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/security/oidc"
	"github.com/weir-ml/weir/internal/security/oidc/oidctest"
)

func provider(t *testing.T, i *oidctest.Issuer, nameClaim string) *oidc.Provider {
	t.Helper()
	p, err := oidc.New(oidc.Config{Issuer: i.URL, ClientID: "weir", Secret: "s", NameClaim: nameClaim})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

const redirect = "https://host1:7070/login/provider/return"

// begin goes to the provider, and returns what its page was asked.
func begin(t *testing.T, i *oidctest.Issuer, p *oidc.Provider) (oidc.Attempt, url.Values) {
	t.Helper()
	address, attempt, err := p.Begin(t.Context(), redirect)
	if err != nil {
		t.Fatal(err)
	}
	asked, err := url.Parse(address)
	if err != nil || !strings.HasPrefix(address, i.URL+"/authorize?") {
		t.Fatalf("the browser goes to %s, %v", address, err)
	}
	q := asked.Query()
	i.Challenge = q.Get("code_challenge")
	if i.Claims["nonce"] == nil {
		i.Claims["nonce"] = q.Get("nonce")
	}
	if q.Get("redirect_uri") != redirect || q.Get("code_challenge_method") != "S256" || q.Get("client_id") != "weir" || q.Get("state") != attempt.State {
		t.Errorf("the provider is asked %v", q)
	}
	return attempt, url.Values{"state": {q.Get("state")}, "code": {oidctest.Code}}
}

func TestSomebodySignsIn(t *testing.T) {
	i := oidctest.New(t)
	i.More = map[string]any{"department": "vision", "email": "not this one"}
	p := provider(t, i, "")
	attempt, answer := begin(t, i, p)
	who, err := p.Finish(t.Context(), redirect, attempt, answer)
	if err != nil || who.Name != "anna@example.com" || who.Subject != "7" || who.Issuer != i.URL {
		t.Fatalf("%+v, %v", who, err)
	}
	for _, claim := range []string{"groups=ml", "groups=leads", "department=vision"} {
		if !slices.Contains(who.Claims, claim) {
			t.Errorf("%v lacks %s", who.Claims, claim)
		}
	}
}

func TestWhoIsNotLetIn(t *testing.T) {
	for name, test := range map[string]struct {
		change    func(i *oidctest.Issuer, attempt *oidc.Attempt, answer url.Values)
		nameClaim string
		want      string // empty for somebody who is let in
	}{
		"nobody else":        {change: func(*oidctest.Issuer, *oidc.Attempt, url.Values) {}},
		"a token for others": {change: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) { i.Claims["aud"] = "another program" }, want: "audience"},
		"a token of another issuer": {change: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) {
			i.Claims["iss"] = "https://evil.example.com"
		}, want: "different provider"},
		"a token with another key": {change: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) { i.Forged = true }, want: "verify signature"},
		"an old token": {change: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) {
			i.Claims["exp"] = time.Now().Add(-2 * time.Minute).Unix()
		}, want: "expired"},
		"a clock that is behind": {change: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) {
			i.Claims["exp"] = time.Now().Add(-30 * time.Second).Unix()
		}},
		"a clock that is ahead": {change: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) {
			i.Claims["nbf"] = time.Now().Add(2 * time.Minute).Unix()
		}},
		"an answer from before":  {change: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) { i.Claims["nonce"] = "another" }, want: "already used"},
		"somebody else's answer": {change: func(_ *oidctest.Issuer, _ *oidc.Attempt, answer url.Values) { answer.Set("state", "another") }, want: "different sign-in"},
		"a browser without attempt": {change: func(_ *oidctest.Issuer, attempt *oidc.Attempt, answer url.Values) {
			*attempt = oidc.Attempt{}
			answer.Set("state", "")
		}, want: "different sign-in"},
		"a code that was stolen":   {change: func(_ *oidctest.Issuer, attempt *oidc.Attempt, _ url.Values) { attempt.Verifier = "another" }, want: "code exchange failed"},
		"who has said no":          {change: func(_ *oidctest.Issuer, _ *oidc.Attempt, answer url.Values) { answer.Set("error", "access_denied") }, want: "access_denied"},
		"an address not verified":  {change: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) { i.Claims["email_verified"] = false }, want: "not verified"},
		"one that an admin trusts": {change: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) { i.Claims["email_verified"] = false }, nameClaim: "email"},
		"who has no name":          {change: func(*oidctest.Issuer, *oidc.Attempt, url.Values) {}, nameClaim: "preferred_username", want: "--oidc-name"},
	} {
		t.Run(name, func(t *testing.T) {
			i := oidctest.New(t)
			p := provider(t, i, test.nameClaim)
			attempt, answer := begin(t, i, p)
			test.change(i, &attempt, answer)
			who, err := p.Finish(t.Context(), redirect, attempt, answer)
			if test.want == "" && (err != nil || who.Name != "anna@example.com") {
				t.Errorf("%+v, %v", who, err)
			}
			if test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
				t.Errorf("%+v, %v; want %q", who, err, test.want)
			}
		})
	}
}

func TestAnIssuerThatIsDownIsAskedAgain(t *testing.T) {
	i := oidctest.New(t)
	i.Down = true
	p := provider(t, i, "")
	if _, _, err := p.Begin(context.Background(), redirect); err == nil || !strings.Contains(err.Error(), "tokens still work") {
		t.Errorf("while it is down: %v", err)
	}
	i.Down = false
	attempt, answer := begin(t, i, p)
	if _, err := p.Finish(t.Context(), redirect, attempt, answer); err != nil {
		t.Error(err)
	}
}

func TestSettings(t *testing.T) {
	for _, cfg := range []oidc.Config{{}, {Issuer: "accounts.example.com", ClientID: "weir"}, {Issuer: "http://accounts.example.com", ClientID: "weir"}, {Issuer: "https://accounts.example.com"}} {
		if _, err := oidc.New(cfg); err == nil {
			t.Errorf("%+v is accepted", cfg)
		}
	}
	if (*oidc.Provider)(nil).Name() != "" {
		t.Error("no provider has a name")
	}
}
