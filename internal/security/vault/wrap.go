package vault

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
)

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
