package keyring

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/vault"
	"github.com/weir-ml/weir/state/access"
)

func TestRotationSurvivesRestart(t *testing.T) {
	dir := t.TempDir()
	open := func() *Ring {
		r, err := Open(dir, "first")
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	digest := func(secret string) string {
		a, err := pki.NewAuthority(secret)
		if err != nil {
			t.Fatal(err)
		}
		return string(a.Digest())
	}
	change := func(from, to string, step uint32) *weirv1.SecretRotation {
		oldAuthority, err := pki.NewAuthority(from)
		if err != nil {
			t.Fatal(err)
		}
		return &weirv1.SecretRotation{From: digest(from), To: digest(to), Step: step, Sealed: vault.New(oldAuthority).Seal("", digest(to), []byte(to))}
	}
	for _, step := range []struct {
		rotation *weirv1.SecretRotation
		accepted []string
	}{
		{nil, []string{"first"}},
		{change("first", "second", access.LearnSecret), []string{"first", "second"}},
		{change("first", "second", access.ShowSecret), []string{"second", "first"}},
		{change("first", "second", access.LearnSecret), []string{"second", "first"}}, // replayed after a restart
		{change("first", "second", access.ForgetSecret), []string{"second"}},
		{change("second", "third", access.LearnSecret), []string{"second", "third"}},
		{change("first", "second", access.ForgetSecret), []string{"second", "third"}},
		{change("second", "third", access.ForgetSecret), []string{"third"}},
	} {
		r := open() // Each step restarts the coordinator with its original secret.
		if _, err := r.Apply(step.rotation); err != nil {
			t.Fatal(err)
		}
		if got := r.Accepted(); !slices.Equal(got, step.accepted) {
			t.Errorf("after %v: accepted %v, want %v", step.rotation, got, step.accepted)
		}
	}
	// A coordinator that joins now can present a certificate to the tokens of each secret.
	joined := t.TempDir()
	if err := os.WriteFile(filepath.Join(joined, FileName), open().Export(), 0o600); err != nil {
		t.Fatal(err)
	}
	if r, err := Open(joined, "third"); err != nil {
		t.Error(err)
	} else if !slices.Equal(r.Known(), []string{"third", "second", "first"}) || !slices.Equal(r.Accepted(), []string{"third"}) {
		t.Errorf("a new coordinator knows %v and accepts %v", r.Known(), r.Accepted())
	}
	if _, err := open().Apply(change("other", "another", access.LearnSecret)); err == nil {
		t.Error("applied a rotation from an unknown secret")
	}
	if r, err := Open(dir, "given anew"); err != nil || r.Current() != "given anew" {
		t.Errorf("Open with an unrelated secret = %v, %v", r, err)
	}
}

func TestRingWithOnlyTheNewSecretAdoptsTheEarlierOnes(t *testing.T) {
	rotated := New("third")
	rotated.rotation.Old, rotated.rotation.Retired = "second", []string{"first"}
	stored, err := rotated.SealEarlier(nil)
	if err != nil {
		t.Fatal(err)
	}
	if again, err := rotated.SealEarlier(stored); again != nil || err != nil {
		t.Errorf("a current secret was sealed again: %v", err)
	}
	for secret, want := range map[string][]string{"third": {"third", "second", "first"}, "second": {"second"}} {
		restored := New(secret)
		if _, err := restored.AdoptEarlier(stored); err != nil || !slices.Equal(restored.Known(), want) || len(restored.Accepted()) != 1 {
			t.Errorf("with the %s secret: it knows %v and accepts %v: %v", secret, restored.Known(), restored.Accepted(), err)
		}
	}
}
