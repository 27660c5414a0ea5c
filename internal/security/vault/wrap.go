package vault

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
)

// Wrap encrypts content that is kept in the blob store. The key has 32 bytes and must follow from this very content, so it never meets
// another: that is why no nonce is needed, and equal content is stored once.
func Wrap(key, content []byte) ([]byte, error) {
	gcm, err := cipherOf(key)
	if err != nil {
		return nil, err
	}
	return gcm.Seal(nil, make([]byte, gcm.NonceSize()), content, nil), nil
}

// Unwrap is the reverse of Wrap.
func Unwrap(key, wrapped []byte) ([]byte, error) {
	gcm, err := cipherOf(key)
	if err != nil {
		return nil, err
	}
	content, err := gcm.Open(nil, make([]byte, gcm.NonceSize()), wrapped, nil)
	if err != nil {
		return nil, errors.New("the encryption key is no longer available")
	}
	return content, nil
}

func cipherOf(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("vault: %w", err)
	}
	return cipher.NewGCM(block)
}
