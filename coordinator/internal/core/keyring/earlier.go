package keyring

import (
	"encoding/json"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/access"
)

// A coordinator that starts with only the current secret, as after a restore or with --peers, could not present a certificate
// that earlier tokens trust. The replicated state therefore has the earlier secrets, encrypted with the current one.

// SealEarlier returns the secret access.EarlierSecrets, or nil if stored is up to date or the ring has no earlier secret.
func (r *Ring) SealEarlier(stored *weirv1.Secret) (*weirv1.Secret, error) {
	r.mu.RLock()
	rotation := r.rotation
	r.mu.RUnlock()
	if rotation.Old == "" || rotation.Step < access.ShowSecret || r.openEarlier(stored).New == rotation.New {
		return nil, nil
	}
	v, err := r.Vault()
	if err != nil {
		return nil, err
	}
	content, _ := json.Marshal(rotation) // Strings and numbers always encode.
	return &weirv1.Secret{Team: rbac.Cluster, Name: access.EarlierSecrets, Sealed: v.Seal(rbac.Cluster, access.EarlierSecrets, content)}, nil
}

// AdoptEarlier adds the stored earlier secrets to a ring that has none, and reports whether it has changed. They grant no access.
// It must not be called concurrently with Apply.
func (r *Ring) AdoptEarlier(stored *weirv1.Secret) (changed bool, err error) {
	r.mu.RLock()
	own := r.rotation
	r.mu.RUnlock()
	if own.Old != "" {
		return false, nil
	}
	next := r.openEarlier(stored)
	if next.New != own.New {
		return false, nil
	}
	next.Step = own.Step
	return true, r.replace(next)
}

// openEarlier returns the zero value unless the ring can decrypt the secret.
func (r *Ring) openEarlier(stored *weirv1.Secret) (rotation rotationState) {
	v, err := r.Vault()
	if err != nil || stored == nil {
		return rotation
	}
	content, err := v.Open(stored.Team, stored.Name, stored.Sealed)
	if err != nil || json.Unmarshal(content, &rotation) != nil {
		return rotationState{}
	}
	return rotation
}
