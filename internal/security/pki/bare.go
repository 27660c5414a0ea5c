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

// A bare certificate is one that no authority has given. Processes of tasks make one when they start, and the coordinators hand its digest
// to those who shall talk to them, together with the address.

// NewBare returns a new one with its SHA-256.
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

// ErrAnother ends a connection to a process that is not the one meant.
var ErrAnother = errors.New("the process's certificate does not match the one that the coordinators reported")

// Bare returns how to connect to the process whose certificate has this digest, and to no other.
func Bare(digest []byte, protocols ...string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: protocols,
		// There is no name and no authority to check, but this very certificate.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if got := sha256.Sum256(state.PeerCertificates[0].Raw); !bytes.Equal(got[:], digest) {
				return ErrAnother
			}
			return nil
		},
	}
}
