package pki_test

import (
	"crypto/tls"
	"errors"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/security/pki"
)

func TestWrongClockIsNotMistakenForAnotherCluster(t *testing.T) {
	authority := newAuthority(t, "ours")
	pins := pki.Pins{authority.Digest()}
	serverAt := func(issued time.Time) *tls.Config {
		cert := issueCert(t, authority, pki.Coordinator, "c1", issued)
		return pki.Server(func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return cert, nil }, nil)
	}
	for _, offset := range []time.Duration{-2 * pki.Lifetime, 24 * time.Hour} {
		issued := time.Now().Add(offset)
		_, _, err := handshake(t, serverAt(issued), pins.Client(nil, nil, pki.Coordinator), pins)
		if !errors.Is(err, pki.ErrNotValidNow) || errors.Is(err, pki.ErrUntrusted) {
			t.Errorf("server off by %v: %v", offset, err)
		}
		client := pins.Client(issueCert(t, authority, pki.Node, "host1", issued), nil, pki.Coordinator)
		if node, err, _ := handshake(t, serverAt(time.Now()), client, pins); node.Name != "host1" || !node.Expired {
			t.Errorf("node off by %v: %+v, %v", offset, node, err)
		}
	}
}
