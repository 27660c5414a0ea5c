package pki

import (
	"crypto"
	"crypto/x509"
	"fmt"
)

// ParseKey reads the public key for which somebody wants a certificate, a SubjectPublicKeyInfo in DER, and returns its digest too.
func ParseKey(encoded []byte) (crypto.PublicKey, Digest, error) {
	key, err := x509.ParsePKIXPublicKey(encoded)
	if err != nil {
		return nil, "", fmt.Errorf("trust: read a public key: %w", err)
	}
	return key, digestOf(encoded), nil
}
