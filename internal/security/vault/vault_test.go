package vault_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/vault"
)

func authority(t *testing.T, secret string) *pki.Authority {
	t.Helper()
	a, err := pki.NewAuthority(secret)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func TestValuesOpenForTheirNameAlone(t *testing.T) {
	v := vault.New(authority(t, "old"))
	sealed := v.Seal("team", "TOKEN", []byte("value"))
	if bytes.Contains(sealed, []byte("value")) {
		t.Error("the value can be read")
	}
	if value, err := v.Open("team", "TOKEN", sealed); string(value) != "value" {
		t.Errorf("it opens as %q, %v", value, err)
	}
	for _, other := range [][2]string{{"team", "KEY"}, {"other", "TOKEN"}} {
		if value, err := v.Open(other[0], other[1], sealed); err == nil {
			t.Errorf("it opens for %v as %q", other, value)
		}
	}
	sealed[len(sealed)-1] ^= 1
	if value, err := v.Open("team", "TOKEN", sealed); err == nil {
		t.Errorf("damaged it opens as %q", value)
	}
}

func TestANewSecretOfTheCluster(t *testing.T) {
	before, after := authority(t, "old"), authority(t, "new")
	sealed := vault.New(before).Seal("team", "TOKEN", []byte("value"))
	both := vault.New(after, before)
	if value, err := both.Open("team", "TOKEN", sealed); string(value) != "value" || both.Newest(sealed) {
		t.Errorf("while both count, it opens as %q, %v", value, err)
	}
	anew := both.Seal("team", "TOKEN", []byte("value"))
	alone := vault.New(after)
	if value, err := alone.Open("team", "TOKEN", anew); string(value) != "value" || !alone.Newest(anew) {
		t.Errorf("sealed anew, it opens as %q, %v", value, err)
	}
	if _, err := alone.Open("team", "TOKEN", sealed); !errors.Is(err, vault.ErrLost) {
		t.Errorf("without the old secret of the cluster it says %v", err)
	}
}
