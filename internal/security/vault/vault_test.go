package vault_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/vault"
)

func newAuthority(t *testing.T, secret string) *pki.Authority {
	t.Helper()
	a, err := pki.NewAuthority(secret)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func TestSealedValueIsBoundToTeamAndName(t *testing.T) {
	v := vault.New(newAuthority(t, "old"))
	sealed := v.Seal("team", "TOKEN", []byte("value"))
	if bytes.Contains(sealed, []byte("value")) {
		t.Error("the sealed value contains the plaintext")
	}
	if value, err := v.Open("team", "TOKEN", sealed); string(value) != "value" {
		t.Errorf("Open = %q, %v", value, err)
	}
	for _, other := range [][2]string{{"team", "KEY"}, {"other", "TOKEN"}} {
		if value, err := v.Open(other[0], other[1], sealed); err == nil {
			t.Errorf("Open for %v = %q, want an error", other, value)
		}
	}
	sealed[len(sealed)-1] ^= 1
	if value, err := v.Open("team", "TOKEN", sealed); err == nil {
		t.Errorf("Open of a corrupt value = %q, want an error", value)
	}
}

func TestClusterSecretRotation(t *testing.T) {
	oldCA, newCA := newAuthority(t, "old"), newAuthority(t, "new")
	sealed := vault.New(oldCA).Seal("team", "TOKEN", []byte("value"))
	rotating := vault.New(newCA, oldCA)
	if value, err := rotating.Open("team", "TOKEN", sealed); string(value) != "value" || rotating.UsesNewestKey(sealed) {
		t.Errorf("Open during rotation = %q, %v", value, err)
	}
	resealed := rotating.Seal("team", "TOKEN", []byte("value"))
	newOnly := vault.New(newCA)
	if value, err := newOnly.Open("team", "TOKEN", resealed); string(value) != "value" || !newOnly.UsesNewestKey(resealed) {
		t.Errorf("Open after resealing = %q, %v", value, err)
	}
	if _, err := newOnly.Open("team", "TOKEN", sealed); !errors.Is(err, vault.ErrLost) {
		t.Errorf("Open without the old cluster secret: got %v, want ErrLost", err)
	}
}
