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

func newProvider(t *testing.T, i *oidctest.Issuer, nameClaim string) *oidc.Provider {
	t.Helper()
	p, err := oidc.New(oidc.Config{Issuer: i.URL, ClientID: "weir", Secret: "s", NameClaim: nameClaim})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

const redirectURL = "https://host1:7070/login/provider/return"

// beginSignIn starts a sign-in, checks the authorization URL, and returns the attempt and the provider's redirect
// parameters.
func beginSignIn(t *testing.T, i *oidctest.Issuer, p *oidc.Provider) (oidc.Attempt, url.Values) {
	t.Helper()
	address, attempt, err := p.Begin(t.Context(), redirectURL)
	if err != nil {
		t.Fatal(err)
	}
	authURL, err := url.Parse(address)
	if err != nil || !strings.HasPrefix(address, i.URL+"/authorize?") {
		t.Fatalf("authorization URL: got %s, %v", address, err)
	}
	q := authURL.Query()
	i.Challenge = q.Get("code_challenge")
	if i.Claims["nonce"] == nil {
		i.Claims["nonce"] = q.Get("nonce")
	}
	if q.Get("redirect_uri") != redirectURL || q.Get("code_challenge_method") != "S256" || q.Get("client_id") != "weir" || q.Get("state") != attempt.State {
		t.Errorf("unexpected authorization parameters: %v", q)
	}
	return attempt, url.Values{"state": {q.Get("state")}, "code": {oidctest.Code}}
}

func TestSignIn(t *testing.T) {
	i := oidctest.New(t)
	i.UserInfo = map[string]any{"department": "vision", "email": "not this one"}
	p := newProvider(t, i, "")
	attempt, response := beginSignIn(t, i, p)
	user, err := p.Finish(t.Context(), redirectURL, attempt, response)
	if err != nil || user.Name != "anna@example.com" || user.Subject != "7" || user.Issuer != i.URL {
		t.Fatalf("%+v, %v", user, err)
	}
	for _, claim := range []string{"groups=ml", "groups=leads", "department=vision"} {
		if !slices.Contains(user.Claims, claim) {
			t.Errorf("%v lacks %s", user.Claims, claim)
		}
	}
}

func TestSignInValidation(t *testing.T) {
	for name, test := range map[string]struct {
		mutate    func(i *oidctest.Issuer, attempt *oidc.Attempt, response url.Values)
		nameClaim string
		want      string // error substring; empty if the sign-in succeeds
	}{
		"valid":          {mutate: func(*oidctest.Issuer, *oidc.Attempt, url.Values) {}},
		"wrong audience": {mutate: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) { i.Claims["aud"] = "another program" }, want: "audience"},
		"wrong issuer": {mutate: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) {
			i.Claims["iss"] = "https://evil.example.com"
		}, want: "different provider"},
		"wrong signing key": {mutate: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) { i.Forged = true }, want: "verify signature"},
		"expired token": {mutate: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) {
			i.Claims["exp"] = time.Now().Add(-2 * time.Minute).Unix()
		}, want: "expired"},
		"a clock that is behind": {mutate: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) {
			i.Claims["exp"] = time.Now().Add(-30 * time.Second).Unix()
		}},
		"a clock that is ahead": {mutate: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) {
			i.Claims["nbf"] = time.Now().Add(2 * time.Minute).Unix()
		}},
		"replayed response": {mutate: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) { i.Claims["nonce"] = "another" }, want: "already used"},
		"wrong state":       {mutate: func(_ *oidctest.Issuer, _ *oidc.Attempt, response url.Values) { response.Set("state", "another") }, want: "different sign-in"},
		"no attempt in progress": {mutate: func(_ *oidctest.Issuer, attempt *oidc.Attempt, response url.Values) {
			*attempt = oidc.Attempt{}
			response.Set("state", "")
		}, want: "different sign-in"},
		"stolen code":      {mutate: func(_ *oidctest.Issuer, attempt *oidc.Attempt, _ url.Values) { attempt.Verifier = "another" }, want: "code exchange failed"},
		"consent denied":   {mutate: func(_ *oidctest.Issuer, _ *oidc.Attempt, response url.Values) { response.Set("error", "access_denied") }, want: "access_denied"},
		"unverified email": {mutate: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) { i.Claims["email_verified"] = false }, want: "not verified"},
		"unverified email with an explicit name claim": {mutate: func(i *oidctest.Issuer, _ *oidc.Attempt, _ url.Values) { i.Claims["email_verified"] = false }, nameClaim: "email"},
		"missing name claim":                           {mutate: func(*oidctest.Issuer, *oidc.Attempt, url.Values) {}, nameClaim: "preferred_username", want: "--oidc-name"},
	} {
		t.Run(name, func(t *testing.T) {
			i := oidctest.New(t)
			p := newProvider(t, i, test.nameClaim)
			attempt, response := beginSignIn(t, i, p)
			test.mutate(i, &attempt, response)
			user, err := p.Finish(t.Context(), redirectURL, attempt, response)
			if test.want == "" && (err != nil || user.Name != "anna@example.com") {
				t.Errorf("%+v, %v", user, err)
			}
			if test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) {
				t.Errorf("%+v, %v; want %q", user, err, test.want)
			}
		})
	}
}

func TestDiscoveryIsRetriedAfterFailure(t *testing.T) {
	i := oidctest.New(t)
	i.Down = true
	p := newProvider(t, i, "")
	if _, _, err := p.Begin(context.Background(), redirectURL); err == nil || !strings.Contains(err.Error(), "tokens still work") {
		t.Errorf("Begin while the issuer is down: %v", err)
	}
	i.Down = false
	attempt, response := beginSignIn(t, i, p)
	if _, err := p.Finish(t.Context(), redirectURL, attempt, response); err != nil {
		t.Error(err)
	}
}

func TestNewRejectsInvalidConfig(t *testing.T) {
	for _, cfg := range []oidc.Config{{}, {Issuer: "accounts.example.com", ClientID: "weir"}, {Issuer: "http://accounts.example.com", ClientID: "weir"}, {Issuer: "https://accounts.example.com"}} {
		if _, err := oidc.New(cfg); err == nil {
			t.Errorf("%+v is accepted", cfg)
		}
	}
	if (*oidc.Provider)(nil).Name() != "" {
		t.Error("a nil Provider has a name")
	}
}
