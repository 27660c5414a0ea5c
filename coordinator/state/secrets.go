package state

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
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

func (m *Machine) secretIndex(team, name string) (int, bool) {
	return slices.BinarySearchFunc(m.state.GetAccess().GetSecrets(), name, func(s *weirv1.Secret, name string) int {
		return cmp.Or(cmp.Compare(s.Team, team), cmp.Compare(s.Name, name))
	})
}

// Secret returns an encrypted secret of a team, or nil.
func (m *Machine) Secret(team, name string) *weirv1.Secret {
	if i, found := m.secretIndex(team, name); found {
		return proto.CloneOf(m.state.Access.Secrets[i])
	}
	return nil
}

// Secrets returns the encrypted secrets of a team, sorted by name, or those of all teams if team is empty.
func (m *Machine) Secrets(team string) []*weirv1.Secret {
	return cloneMatching(m.state.GetAccess().GetSecrets(), func(s *weirv1.Secret) bool { return team == "" || s.Team == team && workflow.IsSecretName(s.Name) })
}

// changeSecrets atomically sets and removes secrets. When it reencrypts, Resealed holds the expected old ciphertexts,
// so that a concurrent update is not overwritten.
func (c change) changeSecrets(request *weirv1.SecretsChange) error {
	resealing := len(request.Resealed) > 0
	if resealing && len(request.Resealed) != len(request.Set) {
		return fmt.Errorf("%w: %d secrets cannot replace %d", ErrInvalid, len(request.Set), len(request.Resealed))
	}
	for _, s := range request.Set {
		isInternal := s.GetName() == JobsKey && c.Has(RuleJobs) || isDestinationSecret(s.GetName()) && c.Has(RuleNotify)
		if s.GetTeam() == "" || !workflow.IsSecretName(s.GetName()) && !isInternal || len(s.Sealed) > maxSealed || len(s.Sealed) == 0 && !s.Lost {
			return fmt.Errorf("%w: a secret needs a team, a valid name (letters, digits and underscores) and a value of at most %d bytes", ErrInvalid, maxSealed)
		}
	}
	for _, s := range request.Removed {
		if _, found := c.secretIndex(s.GetTeam(), s.GetName()); !found || !workflow.IsSecretName(s.Name) {
			return fmt.Errorf("%w: there is no secret %s", ErrNotFound, s.GetName())
		}
	}
	if len(c.state.GetAccess().GetSecrets())+len(request.Set) > maxSecrets {
		return fmt.Errorf("%w: the cluster has reached the limit of %d secrets", ErrInvalid, maxSecrets)
	}
	if c.state.Access == nil {
		c.state.Access = new(weirv1.Access)
	}
	for i, s := range request.Set {
		pos, found := c.secretIndex(s.Team, s.Name)
		switch {
		case resealing && (!found || !bytes.Equal(c.state.Access.Secrets[pos].Sealed, request.Resealed[i])): // The secret was changed concurrently.
		case resealing:
			c.state.Access.Secrets[pos].Sealed, c.state.Access.Secrets[pos].Lost = s.Sealed, s.Lost
		case found:
			s.ChangedAt = c.timestamp()
			c.state.Access.Secrets[pos] = s
		default:
			s.ChangedAt = c.timestamp()
			c.state.Access.Secrets = slices.Insert(c.state.Access.Secrets, pos, s)
		}
	}
	for _, s := range request.Removed {
		if i, found := c.secretIndex(s.Team, s.Name); found {
			c.state.Access.Secrets = slices.Delete(c.state.Access.Secrets, i, i+1)
		}
	}
	return nil
}
