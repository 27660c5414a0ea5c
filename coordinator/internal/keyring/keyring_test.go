package keyring

import (
	"slices"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/security/vault"
)

func TestACoordinatorRemembersTheNextSecret(t *testing.T) {
	folder := t.TempDir()
	open := func() *Ring {
		r, err := Open(folder, "first")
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
		before, err := pki.NewAuthority(from)
		if err != nil {
			t.Fatal(err)
		}
		return &weirv1.SecretRotation{From: digest(from), To: digest(to), Step: step, Sealed: vault.New(before).Seal("", digest(to), []byte(to))}
	}
	for _, step := range []struct {
		now      *weirv1.SecretRotation
		counting []string
	}{
		{nil, []string{"first"}},
		{change("first", "second", state.LearnSecret), []string{"first", "second"}},
		{change("first", "second", state.ShowSecret), []string{"second", "first"}},
		{change("first", "second", state.LearnSecret), []string{"second", "first"}}, // read again after a start
		{change("first", "second", state.ForgetSecret), []string{"second"}},
		{change("second", "third", state.LearnSecret), []string{"second", "third"}},
		{change("first", "second", state.ForgetSecret), []string{"second", "third"}},
		{change("second", "third", state.ForgetSecret), []string{"third"}},
	} {
		r := open() // after each step the coordinator is started again, always with its first secret
		if _, err := r.Apply(step.now); err != nil {
			t.Fatal(err)
		}
		if got := r.Accepted(); !slices.Equal(got, step.counting) {
			t.Errorf("after %v %v count, want %v", step.now, got, step.counting)
		}
	}
	if _, err := open().Apply(change("other", "another", state.LearnSecret)); err == nil {
		t.Error("it follows a change of another secret")
	}
	if r, err := Open(folder, "given anew"); err != nil || r.Current() != "given anew" {
		t.Errorf("a coordinator that is given another secret has %v, %v", r, err)
	}
}
