package access

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
	"github.com/weir-ml/weir/workflow"
	"google.golang.org/protobuf/proto"
)

// Secrets are values that steps request by name. The state stores only their ciphertext.

const (
	// maxSecrets limits the secrets of a cluster, and maxSealed the encrypted size of each.
	maxSecrets = 10_000
	maxSealed  = 80 << 10
)

// JobsKey is the name of the internal secret from which job keys are derived. It is not a valid name for a user's
// secret, so no step can request it and no user can set it.
const JobsKey = "key of jobs"

// EarlierSecrets is the name of the internal secret with the cluster secrets before the current one. Tokens that were created
// under them need them to verify a coordinator.
const EarlierSecrets = "earlier cluster secrets"

// SecretIndex returns the position at which a secret is, or would be inserted, in the sorted list.
func (dir Directory) SecretIndex(team, name string) (int, bool) {
	return slices.BinarySearchFunc(dir.state.GetAccess().GetSecrets(), name, func(s *weirv1.Secret, name string) int {
		return cmp.Or(cmp.Compare(s.Team, team), cmp.Compare(s.Name, name))
	})
}

// Secret returns an encrypted secret of a team, or nil.
func (dir Directory) Secret(team, name string) *weirv1.Secret {
	if i, found := dir.SecretIndex(team, name); found {
		return proto.CloneOf(dir.state.Access.Secrets[i])
	}
	return nil
}

// Secrets returns the encrypted secrets of a team, sorted by name, or those of all teams if team is empty.
func (dir Directory) Secrets(team string) []*weirv1.Secret {
	return rules.CloneMatching(dir.state.GetAccess().GetSecrets(), func(s *weirv1.Secret) bool {
		return team == "" || (s.Team == team && workflow.IsSecretName(s.Name))
	})
}

// ChangeSecrets atomically sets and removes secrets. If the request reencrypts secrets, Resealed holds the expected old
// ciphertexts, so that a concurrent update is not overwritten.
func (c Change) ChangeSecrets(request *weirv1.SecretsChange) error {
	resealing := len(request.Resealed) > 0
	if resealing && len(request.Resealed) != len(request.Set) {
		return fmt.Errorf("%w: %d secrets cannot replace %d", rules.ErrInvalid, len(request.Set), len(request.Resealed))
	}
	for _, s := range request.Set {
		isInternal := (s.GetName() == JobsKey && c.Has(rules.Jobs)) || (isDestinationSecret(s.GetName()) && c.Has(rules.Notify)) ||
			(s.GetName() == EarlierSecrets && c.Has(rules.StoredRotations))
		hasValidName := isInternal || workflow.IsSecretName(s.GetName())
		if s.GetTeam() == "" || !hasValidName || len(s.Sealed) > maxSealed || (len(s.Sealed) == 0 && !s.Lost) {
			return fmt.Errorf("%w: a secret needs a team, a valid name (letters, digits and underscores) and a value of at most %d bytes",
				rules.ErrInvalid, maxSealed)
		}
	}
	for _, s := range request.Removed {
		if _, found := c.SecretIndex(s.GetTeam(), s.GetName()); !found || !workflow.IsSecretName(s.Name) {
			return fmt.Errorf("%w: there is no secret %s", rules.ErrNotFound, s.GetName())
		}
	}
	if len(c.state.GetAccess().GetSecrets())+len(request.Set) > maxSecrets {
		return fmt.Errorf("%w: the cluster has reached the limit of %d secrets", rules.ErrInvalid, maxSecrets)
	}
	if c.state.Access == nil {
		c.state.Access = new(weirv1.Access)
	}
	for i, s := range request.Set {
		pos, found := c.SecretIndex(s.Team, s.Name)
		switch {
		case resealing && (!found || !bytes.Equal(c.state.Access.Secrets[pos].Sealed, request.Resealed[i])): // The secret was changed concurrently.
		case resealing:
			c.state.Access.Secrets[pos].Sealed, c.state.Access.Secrets[pos].Lost = s.Sealed, s.Lost
		case found:
			s.ChangedAt = c.Timestamp()
			c.state.Access.Secrets[pos] = s
		default:
			s.ChangedAt = c.Timestamp()
			c.state.Access.Secrets = slices.Insert(c.state.Access.Secrets, pos, s)
		}
	}
	for _, s := range request.Removed {
		if i, found := c.SecretIndex(s.Team, s.Name); found {
			c.state.Access.Secrets = slices.Delete(c.state.Access.Secrets, i, i+1)
		}
	}
	return nil
}

// destinationSecretPrefix contains spaces, so no step can request such a secret and no user can set it.
const destinationSecretPrefix = "URL of destination "

// DestinationSecret returns the name of the secret, of team rbac.Cluster, that holds a destination's notify.Endpoint.
func DestinationSecret(destination string) string { return destinationSecretPrefix + destination }

func isDestinationSecret(name string) bool { return strings.HasPrefix(name, destinationSecretPrefix) }

// OnlyTLS reports whether calls from other machines must be encrypted.
func (dir Directory) OnlyTLS() bool { return dir.state.Access.GetTlsOnly() }

// RequireTLS makes encryption mandatory for calls from other machines.
func (c Change) RequireTLS() { c.edit().TlsOnly = true }

// The phases of a rotation of the cluster secret; see weirv1.SecretRotation. ForgetSecret completes it.
const (
	LearnSecret = 1 + iota
	ShowSecret
	ForgetSecret
)

// Rotation returns the last rotation of the cluster secret, which may be in progress, or nil if there was none.
func (dir Directory) Rotation() *weirv1.SecretRotation {
	return proto.CloneOf(dir.state.GetAccess().GetRotation())
}

// ChangeTrust makes TLS mandatory, or advances the rotation of the cluster secret by one phase.
func (c Change) ChangeTrust(request *weirv1.TrustChange) error {
	if request.GetTlsOnly() {
		c.RequireTLS()
	}
	next := request.GetRotation()
	if next == nil {
		return nil
	}
	current := c.state.GetAccess().GetRotation()
	mayBegin := current == nil || (current.Step == ForgetSecret && current.To == next.From)
	switch {
	case next.Step == LearnSecret && mayBegin && next.To != next.From && len(next.Sealed) > 0:
		next.BeganAt, next.LastRunNumber = c.Timestamp(), 0
		c.edit().Rotation = next
	case current != nil && next.To == current.To && next.Step == current.Step+1 && next.Step <= ForgetSecret:
		rotation := c.edit().Rotation
		rotation.Step = next.Step
		if next.Step == ShowSecret {
			rotation.LastRunNumber = c.state.LastRunNumber
		}
		if next.Step == ForgetSecret {
			rotation.Sealed = nil
		}
	default:
		return fmt.Errorf("%w: the rotation of the cluster secret is in a different phase", rules.ErrStale)
	}
	return nil
}
