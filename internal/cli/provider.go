package cli

import (
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/weir-ml/weir/internal/security/oidc"
)

// signInFlags name the provider of identities that coordinators ask.
type signInFlags struct {
	oidc.Config
	secretFile string
}

func (f *signInFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.Issuer, "oidc-issuer", "", "issuer URL of the OpenID Connect provider for single sign-on")
	flags.StringVar(&f.ClientID, "oidc-client-id", "", "OpenID Connect client ID of this cluster")
	flags.StringVar(&f.secretFile, "oidc-secret-file", "", "file with the OpenID Connect client secret, if there is one (default: $WEIR_OIDC_SECRET)")
	flags.StringVar(&f.NameClaim, "oidc-name", "", "claim to use as the user name (default: email, if verified)")
	flags.StringSliceVar(&f.Scopes, "oidc-scopes", nil, "additional scopes to request, such as groups")
}

// provider returns nil if nobody is named.
func (f *signInFlags) provider() (*oidc.Provider, error) {
	if f.Issuer == "" {
		return nil, nil
	}
	f.Secret = os.Getenv("WEIR_OIDC_SECRET")
	if f.secretFile != "" {
		content, err := os.ReadFile(f.secretFile)
		if err != nil {
			return nil, usageError("--oidc-secret-file: %w", err)
		}
		f.Secret = strings.TrimSpace(string(content))
	}
	provider, err := oidc.New(f.Config)
	if err != nil {
		return nil, usageError("%w", err)
	}
	return provider, nil
}
