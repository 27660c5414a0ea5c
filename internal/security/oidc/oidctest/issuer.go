// Package oidctest provides an identity provider for tests, which signs real tokens.
package oidctest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// Issuer is an in-process OpenID Connect provider.
type Issuer struct {
	*httptest.Server
	signer, forger jose.Signer
	keys           jose.JSONWebKeySet

	// Down makes discovery fail. Forged makes the issuer sign tokens with an unpublished key.
	Down, Forged bool
	// Challenge is the PKCE challenge of the last authorization request.
	Challenge string
	// Claims overrides the valid default claims of ID tokens. UserInfo holds extra claims for the userinfo endpoint.
	Claims, UserInfo map[string]any
}

// Code is the only authorization code that the issuer accepts.
const Code = "the code"

// New starts an issuer that stops when the test ends. It authenticates anna@example.com, a member of the groups ml and
// leads.
func New(t *testing.T) *Issuer {
	t.Helper()
	i := &Issuer{Claims: make(map[string]any)}
	sign := func(publish bool) jose.Signer {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: jose.JSONWebKey{Key: key, KeyID: "k"}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if publish {
			i.keys.Keys = []jose.JSONWebKey{{Key: key.Public(), KeyID: "k", Algorithm: "ES256", Use: "sig"}}
		}
		return signer
	}
	i.signer, i.forger = sign(true), sign(false)
	respond := func(w http.ResponseWriter, value any) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(value) // A failure surfaces in the client.
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		if i.Down {
			http.Error(w, "out of order", http.StatusServiceUnavailable)
			return
		}
		respond(w, map[string]any{
			"issuer": i.URL, "authorization_endpoint": i.URL + "/authorize", "token_endpoint": i.URL + "/token", "jwks_uri": i.URL + "/keys",
			"userinfo_endpoint": i.URL + "/userinfo", "id_token_signing_alg_values_supported": []string{"ES256"},
		})
	})
	mux.HandleFunc("GET /keys", func(w http.ResponseWriter, _ *http.Request) { respond(w, i.keys) })
	mux.HandleFunc("GET /userinfo", func(w http.ResponseWriter, _ *http.Request) {
		userinfo := map[string]any{"sub": "7"}
		maps.Copy(userinfo, i.UserInfo)
		respond(w, userinfo)
	})
	mux.HandleFunc("POST /token", func(w http.ResponseWriter, r *http.Request) {
		verifier := sha256.Sum256([]byte(r.FormValue("code_verifier")))
		if r.FormValue("code") != Code || base64.RawURLEncoding.EncodeToString(verifier[:]) != i.Challenge {
			w.WriteHeader(http.StatusBadRequest)
			respond(w, map[string]string{"error": "invalid_grant"})
			return
		}
		claims := map[string]any{
			"iss": i.URL, "aud": "weir", "sub": "7", "exp": time.Now().Add(time.Hour).Unix(), "iat": time.Now().Unix(),
			"email": "Anna@example.com", "email_verified": true, "groups": []string{"ml", "leads"}, "age": 40,
		}
		maps.Copy(claims, i.Claims)
		content, _ := json.Marshal(claims) // Strings and numbers always marshal.
		signer := i.signer
		if i.Forged {
			signer = i.forger
		}
		signed, err := signer.Sign(content)
		if err != nil {
			t.Error(err)
			return
		}
		token, err := signed.CompactSerialize()
		if err != nil {
			t.Error(err)
		}
		respond(w, map[string]any{"access_token": "a", "token_type": "Bearer", "id_token": token})
	})
	i.Server = httptest.NewServer(mux)
	t.Cleanup(i.Close)
	return i
}
