package pki_test

import (
	"crypto/tls"
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/security/pki"
)

func TestKeyringPinsFromToken(t *testing.T) {
	ours := newAuthority(t, "ours").Digest()
	for name, token := range map[string]string{"user token": pki.NewToken(ours).String(), "cluster secret": "ours"} {
		if pins, err := pki.KeyringOf(token).Pins(); err != nil || !slices.Equal(pins, pki.Pins{ours}) {
			t.Errorf("%s: %v, %v", name, pins, err)
		}
	}
	if pins, err := pki.KeyringOf("").Pins(); err == nil {
		t.Errorf("pins without a token: got %v, want an error", pins)
	}
	pins := pki.Pins{ours, newAuthority(t, "theirs").Digest()}
	if read, err := pki.ParsePins(pins.String()); err != nil || !slices.Equal(read, pins) {
		t.Errorf("%s was read as %v, %v", pins, read, err)
	}
	if read, err := pki.ParsePins(""); err == nil {
		t.Errorf("ParsePins of an empty string = %v, want an error", read)
	}
}

func TestCertificateOfAnOlderAuthorityIsOutdated(t *testing.T) {
	for latest, want := range map[pki.Digest]bool{"issuer": false, "": false, "trusted": true, "unknown": true} {
		keys := pki.NewKeyring(pki.Pins{"issuer", "trusted"}, &tls.Certificate{})
		keys.ObserveAuthority(latest)
		if got := len(keys.Outdated()) > 0; got != want {
			t.Errorf("the cluster's CA is %q: outdated = %v", latest, got)
		}
	}
}
