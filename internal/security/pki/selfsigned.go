package pki

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"time"
)

// Task processes use self-signed certificates. Each generates one at startup, and the coordinators distribute its
// digest to its peers along with its address.

// NewSelfSigned returns a new self-signed certificate and its SHA-256.
func NewBare() (*tls.Certificate, []byte, error) {
	key, err := NewKey()
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().AddDate(10, 0, 0)}
	encoded, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, nil, fmt.Errorf("trust: create a certificate: %w", err)
	}
	digest := sha256.Sum256(encoded)
	return &tls.Certificate{Certificate: [][]byte{encoded}, PrivateKey: key}, digest[:], nil
}

// ErrCertificateMismatch is returned if the peer's certificate does not have the pinned digest.
var ErrAnother = errors.New("the process's certificate does not match the one that the coordinators reported")

// PinnedClient returns a client configuration that accepts only the certificate with the given digest.
func Bare(digest []byte, protocols ...string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: protocols,
		// There is no host name or CA to verify; VerifyConnection pins the certificate instead.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if got := sha256.Sum256(state.PeerCertificates[0].Raw); !bytes.Equal(got[:], digest) {
				return ErrAnother
			}
			return nil
		},
	}
}
