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

// Issuer is a provider of identities in this process.
type Issuer struct {
	*httptest.Server
	signer, forger jose.Signer
	keys           jose.JSONWebKeySet

	// Down is set while it does not answer, and Forged where somebody else signs its tokens.
	Down, Forged bool
	// Challenge is that of the last authorization.
	Challenge string
	// Claims are those of the next token; what is missing is right. More is what it says when it is asked again.
	Claims, More map[string]any
}

// Code is what it sends browsers back with.
const Code = "the code"

// New starts an issuer, which ends with the test. It lets in anna@example.com, who is in the groups ml and leads.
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
	answer := func(w http.ResponseWriter, value any) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(value) // the client notices
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		if i.Down {
			http.Error(w, "out of order", http.StatusServiceUnavailable)
			return
		}
		answer(w, map[string]any{
			"issuer": i.URL, "authorization_endpoint": i.URL + "/authorize", "token_endpoint": i.URL + "/token", "jwks_uri": i.URL + "/keys",
			"userinfo_endpoint": i.URL + "/userinfo", "id_token_signing_alg_values_supported": []string{"ES256"},
		})
	})
	mux.HandleFunc("GET /keys", func(w http.ResponseWriter, _ *http.Request) { answer(w, i.keys) })
	mux.HandleFunc("GET /userinfo", func(w http.ResponseWriter, _ *http.Request) {
		more := map[string]any{"sub": "7"}
		maps.Copy(more, i.More)
		answer(w, more)
	})
	mux.HandleFunc("POST /token", func(w http.ResponseWriter, r *http.Request) {
		verifier := sha256.Sum256([]byte(r.FormValue("code_verifier")))
		if r.FormValue("code") != Code || base64.RawURLEncoding.EncodeToString(verifier[:]) != i.Challenge {
			w.WriteHeader(http.StatusBadRequest)
			answer(w, map[string]string{"error": "invalid_grant"})
			return
		}
		claims := map[string]any{
			"iss": i.URL, "aud": "weir", "sub": "7", "exp": time.Now().Add(time.Hour).Unix(), "iat": time.Now().Unix(),
			"email": "Anna@example.com", "email_verified": true, "groups": []string{"ml", "leads"}, "age": 40,
		}
		maps.Copy(claims, i.Claims)
		content, _ := json.Marshal(claims) // texts and numbers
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
		answer(w, map[string]any{"access_token": "a", "token_type": "Bearer", "id_token": token})
	})
	i.Server = httptest.NewServer(mux)
	t.Cleanup(i.Close)
	return i
}
