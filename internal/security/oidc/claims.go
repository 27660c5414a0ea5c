package oidc

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// maxClaimBytes bounds the total size of a user's flattened claims. It is enough for about 20,000 group IDs.
const maxClaimBytes = 1 << 20

// identity derives a user's identity from the claims of the ID token and of the userinfo response, which may be nil.
// The ID token takes precedence.
func (p *Provider) identity(issuer, subject string, token, userinfo map[string]any) (Identity, error) {
	claims := make(map[string]any)
	maps.Copy(claims, userinfo)
	for name, value := range token {
		if value != nil {
			claims[name] = value
		}
	}
	user := Identity{Issuer: issuer, Subject: subject}
	user.Email, _ = claims["email"].(string)
	claim := cmp.Or(p.cfg.NameClaim, "email")
	if user.Name, _ = claims[claim].(string); user.Name == "" {
		return user, fmt.Errorf("%s: the %s claim is missing; an admin can add it at the provider, "+
			"or choose another claim with --oidc-name", p.Name(), claim)
	}
	if claim == "email" {
		user.Name = strings.ToLower(user.Name)
	}
	if p.cfg.NameClaim == "" {
		switch verified, reported := emailVerified(user.Email, token, userinfo); {
		case !reported:
			return user, fmt.Errorf("%s: cannot determine whether the email address %s is verified; an admin must configure the provider "+
				"to send email_verified or, for Entra ID, the optional claim xms_edov (see docs/operations/sso.md)", p.Name(), user.Email)
		case !verified:
			return user, fmt.Errorf("%s: the address %s is not verified; verify it with the identity provider and sign in again", p.Name(), user.Email)
		}
	}
	var complete bool
	if user.Claims, complete = flatten(claims); !complete {
		return user, fmt.Errorf("%s: the claims of %s exceed %d bytes; an admin must limit the groups and roles "+
			"that the provider sends", p.Name(), user.Name, maxClaimBytes)
	}
	return user, nil
}

// emailVerified reports whether the address is verified, according to the first source that specifies this. Entra ID
// never sends email_verified; its optional claim xms_edov reports that the owner of the address's domain is verified.
func emailVerified(email string, sources ...map[string]any) (verified, reported bool) {
	for _, name := range []string{"email_verified", "xms_edov"} {
		for _, claims := range sources {
			if other, ok := claims["email"].(string); ok && !strings.EqualFold(other, email) {
				continue
			}
			switch value := claims[name].(type) {
			case bool:
				return value, true
			case string: // Cognito and Apple send booleans as strings.
				return strings.EqualFold(value, "true") || value == "1", true
			}
		}
	}
	return false, false
}

// flatten returns all string claims as sorted "path=value" pairs. A path joins the keys of nested objects with dots,
// and a list yields one pair per element. Dropping a pair could silently cost the user a role, so the result is either
// complete or, beyond maxClaimBytes, nil.
func flatten(claims map[string]any) (pairs []string, complete bool) {
	size := 0
	var add func(path string, value any)
	add = func(path string, value any) {
		if size > maxClaimBytes {
			return
		}
		switch value := value.(type) {
		case string:
			pairs = append(pairs, path+"="+value)
			size += len(path) + 1 + len(value)
		case []any:
			for _, element := range value {
				add(path, element)
			}
		case map[string]any:
			for key, nested := range value {
				if !strings.Contains(key, "=") { // With "=" in its key, the pair would parse as another claim's value.
					add(path+"."+key, nested)
				}
			}
		}
	}
	for name, value := range claims {
		if name != "_claim_sources" { // It can hold access tokens (OpenID Connect Core, section 5.6.2).
			add(name, value)
		}
	}
	if size > maxClaimBytes {
		return nil, false
	}
	slices.Sort(pairs)
	return slices.Compact(pairs), true
}
