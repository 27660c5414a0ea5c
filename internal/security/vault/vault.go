// Package vault encrypts users' secrets with a key derived from the cluster secret.
//
// A sealed value belongs to a team and a name, and opens for these alone. While a cluster changes its secret, coordinators know both: what
// the old one has sealed opens, and is sealed anew with the newest.
package vault

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/internal/security/pki"
)

// ErrLost marks a value whose key is gone: the cluster was restored without its secret.
var ErrLost = errors.New("its encryption key was lost when the cluster secret changed")

// Vault seals and opens values.
type Vault struct{ keys []key }

// key follows from one secret of the cluster.
type key struct {
	name string // as long as keyNameLength
	gcm  cipher.AEAD
}

// A sealed value is the name of its key, then a nonce, then the encrypted value with its authentication code.
const keyNameLength = 8

// New returns the vault of a cluster with these authorities, newest first.
func New(authorities ...*pki.Authority) *Vault {
	v := new(Vault)
	for _, a := range authorities {
		block, err := aes.NewCipher(a.Derive("secrets"))
		var gcm cipher.AEAD
		if err == nil {
			gcm, err = cipher.NewGCMWithRandomNonce(block)
		}
		if err != nil {
			panic(fmt.Sprintf("vault: %v", err)) // only for a key of another length
		}
		v.keys = append(v.keys, key{string(a.Digest())[:keyNameLength], gcm})
	}
	return v
}

// owner is what a value is bound to. No name has a slash.
func owner(team, name string) []byte { return []byte(team + "/" + name) }

// Seal encrypts a value for a name of a team.
func (v *Vault) Seal(team, name string, value []byte) []byte {
	k := v.keys[0]
	return k.gcm.Seal([]byte(k.name), nil, value, owner(team, name))
}

// Open returns the value. An error wraps ErrLost if this cluster has no key for it.
func (v *Vault) Open(team, name string, sealed []byte) ([]byte, error) {
	for _, k := range v.keys {
		if len(sealed) < keyNameLength || string(sealed[:keyNameLength]) != k.name {
			continue
		}
		value, err := k.gcm.Open(nil, nil, sealed[keyNameLength:], owner(team, name))
		if err != nil {
			return nil, fmt.Errorf("secret %s is damaged; set it again", name)
		}
		return value, nil
	}
	return nil, fmt.Errorf("cannot decrypt secret %s: %w; set it again", name, ErrLost)
}

// Newest reports whether a value is sealed with the newest key.
func (v *Vault) Newest(sealed []byte) bool {
	return len(sealed) >= keyNameLength && string(sealed[:keyNameLength]) == v.keys[0].name
}
