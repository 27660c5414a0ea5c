package pki

import (
	"crypto/tls"
	"errors"
	"slices"
	"strings"
	"sync"
)

// Keyring is what a process knows of its cluster: whom it trusts, and what it shows of itself. Both may change while it is in use: a node
// gets new certificates, and a cluster a new authority.
type Keyring struct {
	mu   sync.Mutex // guards the fields below
	pins Pins
	own  *tls.Certificate
	// secret is that of the cluster, from which pins follow when they are needed first: that takes a while.
	secret string
	// always is set where a token names the authority.
	always bool
	// outdated has a token when the cluster has another authority than those of pins.
	outdated chan struct{}
}

// NewKeyring returns a keyring for whoever trusts these authorities. own is nil for people and tasks: they have tokens.
func NewKeyring(pins Pins, own *tls.Certificate) *Keyring {
	return &Keyring{pins: pins, own: own, outdated: make(chan struct{}, 1)}
}

// Hear notes which authority a leader calls the newest.
func (k *Keyring) Hear(newest Digest) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.own == nil || newest == "" || slices.Contains(k.pins, newest) {
		return
	}
	select {
	case k.outdated <- struct{}{}:
	default: // told already
	}
}

// Outdated has something to receive when the own certificate has to be renewed at once, since the cluster changes its secret.
func (k *Keyring) Outdated() <-chan struct{} { return k.outdated }

// KeyringOf returns what a token says of its cluster: a Token names the authority, and from the secret of a cluster it follows.
func KeyringOf(token string) *Keyring {
	if t, err := ParseToken(token); err == nil {
		return &Keyring{pins: Pins{t.Authority}, always: true}
	}
	return &Keyring{secret: token}
}

// Set replaces both.
func (k *Keyring) Set(pins Pins, own *tls.Certificate) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pins, k.own, k.secret = pins, own, ""
}

// Pins returns whom this process trusts.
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

// Authority returns the pins for those whom this process starts, as ParsePins reads them; "" if it has none. A nil keyring has none.
func (k *Keyring) Authority() string {
	if k == nil {
		return ""
	}
	pins, _ := k.Pins() // Whoever needs them is told.
	return pins.String()
}

// Own returns the certificate that this process shows, or nil.
func (k *Keyring) Own() *tls.Certificate {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.own
}

// speaks reports whether connections on this machine are made by TLS, too: because a certificate says who calls, or a token that should not
// fall into the hands of whoever listens at the port of a coordinator.
func (k *Keyring) speaks() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.always || k.own != nil
}

// String writes pins as ParsePins reads them.
func (p Pins) String() string {
	texts := make([]string, len(p))
	for i, digest := range p {
		texts[i] = string(digest)
	}
	return strings.Join(texts, ",")
}

// ParsePins reads digests with commas between them.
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
