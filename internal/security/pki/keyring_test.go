package pki_test

import (
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/security/pki"
)

func TestWhomATokenNames(t *testing.T) {
	ours := authority(t, "ours").Digest()
	for name, token := range map[string]string{"a person's": pki.NewToken(ours).String(), "the secret of the cluster": "ours"} {
		if pins, err := pki.KeyringOf(token).Pins(); err != nil || !slices.Equal(pins, pki.Pins{ours}) {
			t.Errorf("%s: %v, %v", name, pins, err)
		}
	}
	if pins, err := pki.KeyringOf("").Pins(); err == nil {
		t.Errorf("without a token %v are trusted", pins)
	}
	pins := pki.Pins{ours, authority(t, "theirs").Digest()}
	if read, err := pki.ParsePins(pins.String()); err != nil || !slices.Equal(read, pins) {
		t.Errorf("%s was read as %v, %v", pins, read, err)
	}
	if read, err := pki.ParsePins(""); err == nil {
		t.Errorf("nothing was read as %v", read)
	}
}
