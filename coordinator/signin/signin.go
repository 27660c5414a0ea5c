// Package signin exports the OpenID Connect types that coordinator.Config exposes.
package signin

import "github.com/weir-ml/weir/internal/security/oidc"

type (
	// Config describes an identity provider and Weir's registration with it.
	Config = oidc.Config
	// Provider authenticates users with one identity provider.
	Provider = oidc.Provider
	// Attempt holds the secrets of a sign-in that is in progress.
	Attempt = oidc.Attempt
	// Identity is an authenticated user.
	Identity = oidc.Identity
)

// New validates cfg and returns its provider.
func New(cfg Config) (*Provider, error) { return oidc.New(cfg) }
