package oidc_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/security/oidc"
	"github.com/weir-ml/weir/internal/security/oidc/oidctest"
	"github.com/weir-ml/weir/state/access"
)

type claims = map[string]any

// signIn runs the whole flow against an issuer that sends these claims in addition to its defaults. A nil value
// removes a default claim.
func signIn(t *testing.T, token, userinfo claims) (oidc.Identity, error) {
	t.Helper()
	issuer := oidctest.New(t)
	issuer.Claims, issuer.UserInfo = token, userinfo
	p := newProvider(t, issuer, "")
	attempt, response := beginSignIn(t, issuer, p)
	return p.Finish(t.Context(), redirectURL, attempt, response)
}

func TestEmailVerification(t *testing.T) {
	const unverified, unreported = "is not verified", "xms_edov"
	for name, test := range map[string]struct {
		token, userinfo claims
		wantError       string
	}{
		"string true":           {token: claims{"email_verified": "true"}},
		"string false":          {token: claims{"email_verified": "false"}, wantError: unverified},
		"only in userinfo":      {token: claims{"email_verified": nil}, userinfo: claims{"email_verified": "true"}},
		"the ID token wins":     {token: claims{"email_verified": false}, userinfo: claims{"email_verified": true}, wantError: unverified},
		"Entra ID":              {token: claims{"email_verified": nil, "xms_edov": true}},
		"Entra ID, unverified":  {token: claims{"email_verified": nil, "xms_edov": false}, wantError: unverified},
		"Entra ID, not set up":  {token: claims{"email_verified": nil}, wantError: unreported},
		"xms_edov is secondary": {token: claims{"email_verified": false, "xms_edov": true}, wantError: unverified},
		"userinfo verifies another address": {
			token:     claims{"email_verified": nil},
			userinfo:  claims{"email": "bob@example.com", "email_verified": true},
			wantError: unreported,
		},
	} {
		t.Run(name, func(t *testing.T) {
			user, err := signIn(t, test.token, test.userinfo)
			switch {
			case test.wantError == "":
				if err != nil || user.Name != "anna@example.com" {
					t.Errorf("got %q, %v", user.Name, err)
				}
			case err == nil || !strings.Contains(err.Error(), test.wantError):
				t.Errorf("got error %v, want %q", err, test.wantError)
			case strings.Contains(err.Error(), "--oidc-name"):
				t.Errorf("the error recommends trusting an unverified address: %v", err)
			}
		})
	}
}

func TestAddressesOfRealProvidersAreValidUserNames(t *testing.T) {
	for _, email := range []string{"O'Neil@example.com", "ada_example.org#EXT#@example.com", "a!b^c~d@example.com"} {
		user, err := signIn(t, claims{"email": email}, nil)
		if problem := access.CheckUserName(user.Name); err != nil || problem != "" {
			t.Errorf("%s: %v %s", email, err, problem)
		}
	}
	for _, name := range []string{"a/b@example.com", "a=b@example.com", `"a b"@example.com`, "a|b@example.com"} {
		if access.CheckUserName(name) == "" {
			t.Errorf("%s is accepted", name)
		}
	}
}

func TestNestedClaims(t *testing.T) {
	user, err := signIn(t, claims{
		"realm_access":   claims{"roles": []string{"ml", "leads"}, "roles=admin": "x"},
		"_claim_sources": claims{"src1": claims{"access_token": "secret"}},
	}, claims{"resource_access": claims{"weir": claims{"roles": []string{"operator"}}}})
	if err != nil {
		t.Fatal(err)
	}
	got := slices.DeleteFunc(user.Claims, func(pair string) bool { return !strings.Contains(pair, "access") })
	want := []string{"realm_access.roles=leads", "realm_access.roles=ml", "resource_access.weir.roles=operator"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestClaimsAreCompleteOrRefused(t *testing.T) {
	groups := make([]string, 3000)
	for i := range groups {
		groups[i] = fmt.Sprint("group-", i)
	}
	user, err := signIn(t, claims{"groups": groups, "roles": []string{"admin"}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"groups=group-0", "groups=group-2999", "roles=admin", "sub=7"} {
		if !slices.Contains(user.Claims, want) {
			t.Errorf("%s was dropped", want)
		}
	}
	_, err = signIn(t, claims{strings.Repeat("x", 1000): groups}, nil)
	if err == nil || !strings.Contains(err.Error(), "exceed") {
		t.Errorf("3 MB of claims: got error %v", err)
	}
}
