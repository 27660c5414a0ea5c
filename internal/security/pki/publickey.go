package pki

import (
	"crypto"
	"crypto/x509"
	"fmt"
)

// ParseKey parses the public key of a certificate request, a DER SubjectPublicKeyInfo, and returns it with its digest.
func ParseKey(encoded []byte) (crypto.PublicKey, Digest, error) {
	key, err := x509.ParsePKIXPublicKey(encoded)
	if err != nil {
		return nil, "", fmt.Errorf("trust: read a public key: %w", err)
	}
	return key, digestOf(encoded), nil
}
