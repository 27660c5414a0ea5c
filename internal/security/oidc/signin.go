// Package oidc authenticates users with OpenID Connect, using the authorization code flow with PKCE, a state and a
// nonce. What they may do is no business of the provider. Start with Provider.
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

// Config says which provider is asked.
type Config struct {
	// Issuer is the address of the provider, as https://accounts.example.com.
	Issuer string
	// ClientID and Secret are those that the provider has given to this cluster. There may be no Secret.
	ClientID, Secret string
	// NameClaim says by what people are known. Default: email, which has to be verified then.
	NameClaim string
	// Scopes are asked for beside openid, email and profile, such as "groups".
	Scopes []string
}

const (
	// patience bounds one question to the provider.
	patience = 10 * time.Second
	// tolerance is how far its clock may be behind.
	tolerance = time.Minute
)

// Provider is asked by every coordinator. Its methods may be called from several goroutines at once.
type Provider struct {
	cfg    Config
	client *http.Client

	mu    sync.Mutex // guards found
	found *oidc.Provider
}

// New returns a provider, which is asked for the first time when somebody signs in.
func New(cfg Config) (*Provider, error) {
	address, err := url.Parse(cfg.Issuer)
	if err != nil || address.Host == "" || address.Scheme != "https" && !isLoopback(address) {
		return nil, fmt.Errorf("sign in: the issuer must be a URL such as https://accounts.example.com, got %q", cfg.Issuer)
	}
	if cfg.ClientID == "" {
		return nil, errors.New("sign in: the client id for the identity provider is missing")
	}
	return &Provider{cfg: cfg, client: &http.Client{Timeout: patience}}, nil
}

func isLoopback(address *url.URL) bool {
	return address.Scheme == "http" && slices.Contains([]string{"localhost", "127.0.0.1", "::1"}, address.Hostname())
}

// Name is what a button says of the provider; empty without one.
func (p *Provider) Name() string {
	if p == nil {
		return ""
	}
	address, _ := url.Parse(p.cfg.Issuer) // New has read it
	return address.Hostname()
}

// Attempt is somebody on the way to the provider and back. Their browser keeps it, and nobody else may see it.
type Attempt struct{ State, Nonce, Verifier string }

// Begin returns where a browser goes to sign in. The provider sends it back to redirect.
func (p *Provider) Begin(ctx context.Context, redirect string) (address string, attempt Attempt, err error) {
	found, err := p.discover(ctx)
	if err != nil {
		return "", Attempt{}, err
	}
	attempt = Attempt{State: rand.Text(), Nonce: rand.Text(), Verifier: oauth2.GenerateVerifier()}
	return p.exchange(found, redirect).AuthCodeURL(attempt.State, oidc.Nonce(attempt.Nonce), oauth2.S256ChallengeOption(attempt.Verifier)), attempt, nil
}

// Identity is what the provider says of somebody.
type Identity struct {
	// Name is that by which the cluster knows them, Subject that of the provider, which never changes.
	Name, Issuer, Subject, Email string
	// Claims are written as "groups=ml", nested ones as "realm_access.roles=ml".
	Claims []string
}

// Finish returns who has come back from the provider, with what the address then says.
func (p *Provider) Finish(ctx context.Context, redirect string, attempt Attempt, answer url.Values) (Identity, error) {
	if attempt.State == "" || subtle.ConstantTimeCompare([]byte(answer.Get("state")), []byte(attempt.State)) != 1 {
		return Identity{}, errors.New("the identity provider's response belongs to a different sign-in attempt; sign in again")
	}
	if problem := answer.Get("error"); problem != "" {
		return Identity{}, fmt.Errorf("%s denied the sign-in: %s", p.Name(), cmp.Or(answer.Get("error_description"), problem))
	}
	found, err := p.discover(ctx)
	if err != nil {
		return Identity{}, err
	}
	ctx = oidc.ClientContext(ctx, p.client)
	tokens, err := p.exchange(found, redirect).Exchange(ctx, answer.Get("code"), oauth2.VerifierOption(attempt.Verifier))
	if err != nil {
		return Identity{}, fmt.Errorf("%s: the authorization code exchange failed: %w", p.Name(), err)
	}
	encoded, _ := tokens.Extra("id_token").(string)
	verified, err := found.Verifier(&oidc.Config{ClientID: p.cfg.ClientID, Now: func() time.Time { return time.Now().Add(-tolerance) }}).Verify(ctx, encoded)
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
	if more, err := found.UserInfo(ctx, oauth2.StaticTokenSource(tokens)); err == nil && more.Subject == verified.Subject {
		if err := more.Claims(&userinfo); err != nil {
			userinfo = nil
		}
	}
	return p.identity(verified.Issuer, verified.Subject, claims, userinfo)
}

func (p *Provider) exchange(found *oidc.Provider, redirect string) *oauth2.Config {
	return &oauth2.Config{
		ClientID: p.cfg.ClientID, ClientSecret: p.cfg.Secret, Endpoint: found.Endpoint(), RedirectURL: redirect,
		Scopes: append([]string{oidc.ScopeOpenID, "email", "profile"}, p.cfg.Scopes...),
	}
}

// discover asks the provider for its keys and addresses, until it has told them once.
func (p *Provider) discover(ctx context.Context) (*oidc.Provider, error) {
	p.mu.Lock()
	found := p.found
	p.mu.Unlock()
	if found != nil {
		return found, nil
	}
	// It keeps the context for its keys, so it cannot be that of a request.
	found, err := oidc.NewProvider(oidc.ClientContext(context.WithoutCancel(ctx), p.client), p.cfg.Issuer)
	if err != nil {
		return nil, fmt.Errorf("%s is not responding, so single sign-on is unavailable (tokens still work): %w", p.Name(), err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.found = found
	return found, nil
}
