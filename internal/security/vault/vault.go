// Package vault encrypts users' secrets with a key derived from the cluster secret.
//
// A sealed value is bound to a team and a name, and decrypts only for those. While a cluster rotates its secret,
// coordinators hold both keys: they decrypt values sealed with the old key and reseal them with the new one. Start with
// New.
package vault

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/internal/security/pki"
)

// ErrLost is returned for a value whose key is gone, because the cluster was restored without its secret.
var ErrLost = errors.New("its encryption key was lost when the cluster secret changed")

// Vault encrypts and decrypts values with AES-GCM.
type Vault struct{ keys []key }

// key is an encryption key derived from one cluster secret.
type key struct {
	name string // keyNameLength bytes
	gcm  cipher.AEAD
}

// keyNameLength is the length of the key name that starts a sealed value. A nonce, the ciphertext and the
// authentication tag follow.
const keyNameLength = 8

// New returns a vault with one key per authority. The newest authority must come first.
func New(authorities ...*pki.Authority) *Vault {
	v := new(Vault)
	for _, a := range authorities {
		block, err := aes.NewCipher(a.Derive("secrets"))
		var gcm cipher.AEAD
		if err == nil {
			gcm, err = cipher.NewGCMWithRandomNonce(block)
		}
		if err != nil {
			panic(fmt.Sprintf("vault: %v", err)) // fails only for an invalid key length
		}
		v.keys = append(v.keys, key{string(a.Digest())[:keyNameLength], gcm})
	}
	return v
}

// additionalData returns the authenticated data that binds a value to its team and name. It is unambiguous because
// names contain no slash.
func additionalData(team, name string) []byte { return []byte(team + "/" + name) }

// Seal encrypts the value of a team's named secret with the newest key.
func (v *Vault) Seal(team, name string, value []byte) []byte {
	k := v.keys[0]
	return k.gcm.Seal([]byte(k.name), nil, value, additionalData(team, name))
}

// Open decrypts a sealed value. The error wraps ErrLost if the vault lacks its key.
func (v *Vault) Open(team, name string, sealed []byte) ([]byte, error) {
	for _, k := range v.keys {
		if len(sealed) < keyNameLength || string(sealed[:keyNameLength]) != k.name {
			continue
		}
		value, err := k.gcm.Open(nil, nil, sealed[keyNameLength:], additionalData(team, name))
		if err != nil {
			return nil, fmt.Errorf("secret %s is damaged; set it again", name)
		}
		return value, nil
	}
	return nil, fmt.Errorf("cannot decrypt secret %s: %w; set it again", name, ErrLost)
}

// UsesNewestKey reports whether a value was sealed with the newest key.
func (v *Vault) UsesNewestKey(sealed []byte) bool {
	return len(sealed) >= keyNameLength && string(sealed[:keyNameLength]) == v.keys[0].name
}

// Wrap encrypts content for the blob store with convergent encryption. The 32-byte key must be derived from the
// content, so that it never encrypts anything else. That makes a fixed nonce safe, and lets equal content be
// deduplicated.
func Wrap(key, content []byte) ([]byte, error) {
	gcm, err := newGCM(key)
	if err != nil {
		return nil, err
	}
	return gcm.Seal(nil, make([]byte, gcm.NonceSize()), content, nil), nil
}

// Unwrap decrypts the output of Wrap.
func Unwrap(key, wrapped []byte) ([]byte, error) {
	gcm, err := newGCM(key)
	if err != nil {
		return nil, err
	}
	content, err := gcm.Open(nil, make([]byte, gcm.NonceSize()), wrapped, nil)
	if err != nil {
		return nil, errors.New("the encryption key is no longer available")
	}
	return content, nil
}

func newGCM(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("vault: %w", err)
	}
	return cipher.NewGCM(block)
}
