package state_test

import (
	"errors"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
)

func secretsChange(change *weirv1.SecretsChange) *weirv1.Entry {
	return &weirv1.Entry{Command: &weirv1.Entry_ChangeSecrets{ChangeSecrets: change}}
}

func secret(team, name, sealed string) *weirv1.Secret {
	return &weirv1.Secret{Team: team, Name: name, Sealed: []byte(sealed)}
}

func TestSecretsBelongToTeams(t *testing.T) {
	l := newLog()
	l.mustApply(t, secretsChange(&weirv1.SecretsChange{Set: []*weirv1.Secret{secret("b", "TOKEN", "1"), secret("a", "TOKEN", "2"), secret("a", "KEY", "3")}}))
	l.mustApply(t, secretsChange(&weirv1.SecretsChange{Set: []*weirv1.Secret{secret("a", "TOKEN", "4")}}))
	if own, other := l.Directory().Secret("a", "TOKEN"), l.Directory().Secret("b", "TOKEN"); string(own.Sealed) != "4" || string(other.Sealed) != "1" || len(l.Directory().Secrets("a")) != 2 {
		t.Errorf("the teams have %v and %v", own, other)
	}
	// Reencryption replaces only the ciphertext that it was computed from, never a newer one.
	l.mustApply(t, secretsChange(&weirv1.SecretsChange{
		Set: []*weirv1.Secret{secret("a", "TOKEN", "old anew"), secret("b", "TOKEN", "anew")}, Resealed: [][]byte{[]byte("2"), []byte("1")},
	}))
	if own, other := l.Directory().Secret("a", "TOKEN"), l.Directory().Secret("b", "TOKEN"); string(own.Sealed) != "4" || string(other.Sealed) != "anew" {
		t.Errorf("after reencryption: %v and %v", own, other)
	}
	removal := &weirv1.SecretsChange{Removed: []*weirv1.Secret{{Team: "a", Name: "TOKEN"}}}
	l.mustApply(t, secretsChange(removal))
	if l.Directory().Secret("a", "TOKEN") != nil || l.Directory().Secret("b", "TOKEN") == nil {
		t.Error("another secret was removed")
	}
	if err := l.apply(secretsChange(removal)).Err; !errors.Is(err, rules.ErrNotFound) {
		t.Errorf("removing a removed secret: got %v, want ErrNotFound", err)
	}
	for _, invalid := range []*weirv1.Secret{secret("", "A", "1"), secret("a", "A-B", "1"), secret("a", "A", ""), secret("a", "1A", "1")} {
		if err := l.apply(secretsChange(&weirv1.SecretsChange{Set: []*weirv1.Secret{invalid}})).Err; !errors.Is(err, rules.ErrInvalid) {
			t.Errorf("%v is accepted: %v", invalid, err)
		}
	}
}
