// Package oidc authenticates users with OpenID Connect, using the authorization code flow with PKCE, a state and a
// nonce. Authorization is up to the caller. Start with Provider.
package oidc

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

// Config configures the identity provider.
type Config struct {
	// Issuer is the provider's URL, such as https://accounts.example.com.
	Issuer string
	// ClientID and Secret are the cluster's OAuth client credentials. Secret may be empty.
	ClientID, Secret string
	// NameClaim is the claim that holds the user name. Default: email, which must then be verified.
	NameClaim string
	// Scopes are requested in addition to openid, email and profile. An example is "groups".
	Scopes []string
}

const (
	// requestTimeout limits each HTTP request to the provider.
	requestTimeout = 10 * time.Second
	// maxClockSkew is how far the provider's clock may lag.
	maxClockSkew = time.Minute
)

// Provider is a client of an identity provider. Every coordinator has one. It is safe for concurrent use.
type Provider struct {
	cfg    Config
	client *http.Client

	mu         sync.Mutex // guards discovered
	discovered *oidc.Provider
}

// New returns a Provider. It does not contact the issuer until the first sign-in.
func New(cfg Config) (*Provider, error) {
	address, err := url.Parse(cfg.Issuer)
	if err != nil || address.Host == "" || (address.Scheme != "https" && !isLoopback(address)) {
		return nil, fmt.Errorf("sign in: the issuer must be a URL such as https://accounts.example.com, got %q", cfg.Issuer)
	}
	if cfg.ClientID == "" {
		return nil, errors.New("sign in: the client id for the identity provider is missing")
	}
	return &Provider{cfg: cfg, client: &http.Client{Timeout: requestTimeout}}, nil
}

func isLoopback(address *url.URL) bool {
	return address.Scheme == "http" && slices.Contains([]string{"localhost", "127.0.0.1", "::1"}, address.Hostname())
}

// Name returns the provider's host name, for the sign-in button. It returns "" if p is nil.
func (p *Provider) Name() string {
	if p == nil {
		return ""
	}
	address, _ := url.Parse(p.cfg.Issuer) // validated by New
	return address.Hostname()
}

// Attempt holds the secrets of a sign-in in progress. The user's browser stores it, and it must stay private.
type Attempt struct{ State, Nonce, Verifier string }

// Begin starts a sign-in and returns the authorization URL for the browser. The provider then redirects the browser to
// redirect.
func (p *Provider) Begin(ctx context.Context, redirect string) (address string, attempt Attempt, err error) {
	discovered, err := p.discover(ctx)
	if err != nil {
		return "", Attempt{}, err
	}
	attempt = Attempt{State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier()}
	return p.oauthConfig(discovered, redirect).AuthCodeURL(attempt.State, oidc.Nonce(attempt.Nonce), oauth2.S256ChallengeOption(attempt.Verifier)), attempt, nil
}

// Identity is a user as authenticated by the provider.
type Identity struct {
	// Name is the user name in the cluster. Subject is the provider's immutable id for the user.
	Name, Issuer, Subject, Email string
	// Claims are written as "groups=ml", nested ones as "realm_access.roles=ml".
	Claims []string
}

// Finish completes a sign-in and returns the user's identity. response holds the query parameters of the provider's
// redirect.
func (p *Provider) Finish(ctx context.Context, redirect string, attempt Attempt, response url.Values) (Identity, error) {
	if attempt.State == "" || subtle.ConstantTimeCompare([]byte(response.Get("state")), []byte(attempt.State)) != 1 {
		return Identity{}, errors.New("the identity provider's response belongs to a different sign-in attempt; sign in again")
	}
	if problem := response.Get("error"); problem != "" {
		return Identity{}, fmt.Errorf("%s denied the sign-in: %s", p.Name(), cmp.Or(response.Get("error_description"), problem))
	}
	discovered, err := p.discover(ctx)
	if err != nil {
		return Identity{}, err
	}
	ctx = oidc.ClientContext(ctx, p.client)
	tokens, err := p.oauthConfig(discovered, redirect).Exchange(ctx, response.Get("code"), oauth2.VerifierOption(attempt.Verifier))
	if err != nil {
		return Identity{}, fmt.Errorf("%s: the authorization code exchange failed: %w", p.Name(), err)
	}
	encoded, _ := tokens.Extra("id_token").(string)
	verifier := discovered.Verifier(&oidc.Config{ClientID: p.cfg.ClientID, Now: func() time.Time { return time.Now().Add(-maxClockSkew) }})
	verified, err := verifier.Verify(ctx, encoded)
	if err != nil {
		return Identity{}, fmt.Errorf("%s: invalid ID token: %w", p.Name(), err)
	}
	if subtle.ConstantTimeCompare([]byte(verified.Nonce), []byte(attempt.Nonce)) != 1 {
		return Identity{}, errors.New("the identity provider's response was already used; sign in again")
	}
	claims := make(map[string]any)
	if err := verified.Claims(&claims); err != nil {
		return Identity{}, fmt.Errorf("%s: cannot read the claims: %w", p.Name(), err)
	}
	// Some providers send further claims only from the userinfo endpoint.
	var userinfo map[string]any
	if info, err := discovered.UserInfo(ctx, oauth2.StaticTokenSource(tokens)); err == nil && info.Subject == verified.Subject {
		if err := info.Claims(&userinfo); err != nil {
			userinfo = nil
		}
	}
	return p.identity(verified.Issuer, verified.Subject, claims, userinfo)
}

func (p *Provider) oauthConfig(discovered *oidc.Provider, redirect string) *oauth2.Config {
	return &oauth2.Config{
		ClientID: p.cfg.ClientID, ClientSecret: p.cfg.Secret, Endpoint: discovered.Endpoint(), RedirectURL: redirect,
		Scopes: append([]string{oidc.ScopeOpenID, "email", "profile"}, p.cfg.Scopes...),
	}
}

// discover fetches the provider's discovery document, and caches it after the first success.
func (p *Provider) discover(ctx context.Context) (*oidc.Provider, error) {
	p.mu.Lock()
	discovered := p.discovered
	p.mu.Unlock()
	if discovered != nil {
		return discovered, nil
	}
	// The provider retains the context to fetch keys later, so it must outlive the request.
	discovered, err := oidc.NewProvider(oidc.ClientContext(context.WithoutCancel(ctx), p.client), p.cfg.Issuer)
	if err != nil {
		return nil, fmt.Errorf("%s is not responding, so single sign-on is unavailable (tokens still work): %w", p.Name(), err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.discovered = discovered
	return discovered, nil
}
