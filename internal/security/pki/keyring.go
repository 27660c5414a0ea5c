package pki

import (
	"crypto/tls"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/weir-ml/weir/internal/wait"
)

// Keyring holds the CAs that a process trusts and its own certificate. Both may change while it is in use, when a node
// renews its certificate or the cluster rotates its CA.
type Keyring struct {
	mu   sync.Mutex // guards the fields below
	pins Pins
	cert *tls.Certificate
	// secret is the cluster secret. Deriving pins from it is slow, so it is done lazily.
	secret string
	// alwaysTLS is set if the pins came from a token.
	alwaysTLS bool
	// outdated is signaled when the cluster's CA is not the first of pins.
	outdated chan struct{}
}

// NewKeyring returns a keyring that trusts pins. cert is nil for users and tasks, which authenticate with tokens.
func NewKeyring(pins Pins, cert *tls.Certificate) *Keyring {
	return &Keyring{pins: pins, cert: cert, outdated: make(chan struct{}, 1)}
}

// ObserveAuthority records the newest CA as reported by a leader, and signals Outdated unless it has issued the
// certificate. A node that starts early in a rotation already trusts the new CA, but has a certificate of the old one.
func (k *Keyring) ObserveAuthority(latest Digest) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.cert == nil || latest == "" || slices.Index(k.pins, latest) == 0 {
		return
	}
	wait.Notify(k.outdated)
}

// Outdated returns a channel that is signaled when the certificate must be renewed immediately, because the cluster is
// rotating its secret.
func (k *Keyring) Outdated() <-chan struct{} { return k.outdated }

// KeyringOf returns a keyring for the cluster that token belongs to. token is either a Token, which contains the CA
// digest, or the cluster secret, from which the CA is derived.
func KeyringOf(token string) *Keyring {
	if t, err := ParseToken(token); err == nil {
		return &Keyring{pins: Pins{t.Authority}, alwaysTLS: true}
	}
	return &Keyring{secret: token}
}

// Set replaces the pins and the certificate.
func (k *Keyring) Set(pins Pins, cert *tls.Certificate) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pins, k.cert, k.secret = pins, cert, ""
}

// Pins returns the CAs that this process trusts.
func (k *Keyring) Pins() (Pins, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.pins) > 0 {
		return k.pins, nil
	}
	if k.secret == "" {
		return nil, errors.New("cannot verify the cluster's identity without a token")
	}
	authority, err := NewAuthority(k.secret)
	if err != nil {
		return nil, err
	}
	k.pins = Pins{authority.Digest()}
	return k.pins, nil
}

// Authority returns the pins in the format of ParsePins, for passing to child processes. It returns "" if k is nil or
// has no pins.
func (k *Keyring) Authority() string {
	if k == nil {
		return ""
	}
	pins, _ := k.Pins() // Callers that need the pins get this error from Pins.
	return pins.String()
}

// Certificate returns the certificate that this process presents, or nil.
func (k *Keyring) Certificate() *tls.Certificate {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.cert
}

// requiresTLS reports whether local connections need TLS too, either to present a client certificate or to protect a
// token from another process that listens on the coordinator's port.
func (k *Keyring) requiresTLS() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.alwaysTLS || k.cert != nil
}

// String formats the pins for ParsePins.
func (p Pins) String() string {
	values := make([]string, len(p))
	for i, digest := range p {
		values[i] = string(digest)
	}
	return strings.Join(values, ",")
}

// ParsePins parses a comma-separated list of digests.
func ParsePins(text string) (Pins, error) {
	var pins Pins
	for part := range strings.SplitSeq(text, ",") {
		digest, err := ParseDigest(part)
		if err != nil {
			return nil, err
		}
		pins = append(pins, digest)
	}
	return pins, nil
}
