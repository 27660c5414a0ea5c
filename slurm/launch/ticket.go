// Package launch starts the steps of a job on its nodes, as srun does, and holds an allocation, as salloc does. It
// connects to the nodes directly, without a coordinator (JB5).
//
// Each job has a key that its owner and its nodes share. Both sides of a connection derive a certificate from it and
// accept no other. Start with Ticket and Open.
package launch

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"os"
	"sync"

	"google.golang.org/grpc/credentials"
)

// TicketVariable is the environment variable with the path of the job's Ticket. The file is readable only by the job's
// user, so a job that prints its environment leaks no secret.
const TicketVariable = "WEIR_JOB_TICKET"

// Ticket holds the address and credentials for connecting to a running job.
type Ticket struct {
	Job uint64 `json:"job"`
	// Address is the host:port of the job's first node.
	Address string `json:"address"`
	Key     []byte `json:"key"`
	// Token, which may be empty, lets the job call the coordinators on behalf of its owner. Authority is used to
	// authenticate the coordinators.
	Token        string   `json:"token,omitempty"`
	Coordinators []string `json:"coordinators,omitempty"`
	Authority    string   `json:"authority,omitempty"`
}

// Write writes the ticket to a new file that only its owner can read.
func (t Ticket) Write(path string) error {
	content, err := json.Marshal(t)
	if err != nil {
		return err
	}
	return os.WriteFile(path, content, 0o600)
}

// ReadTicket reads a file that Ticket.Write has written.
func ReadTicket(path string) (t Ticket, err error) {
	content, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(content, &t)
	}
	if err != nil {
		return Ticket{}, fmt.Errorf("read the job ticket: %w", err)
	}
	return t, nil
}

// Credentials returns mutual TLS credentials for either side of a connection within the job that has this key. The
// certificate is created lazily, at the first handshake.
func Credentials(key []byte) credentials.TransportCredentials {
	cert := sync.OnceValues(func() (*tls.Certificate, error) { return certificate(key) })
	return credentials.NewTLS(&tls.Config{
		MinVersion: tls.VersionTLS13, ClientAuth: tls.RequireAnyClientCert, SessionTicketsDisabled: true,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return cert() },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert() },
		InsecureSkipVerify:   true, //nolint:gosec // There is no CA: VerifyConnection compares the key.
		VerifyConnection: func(state tls.ConnectionState) error {
			c, err := cert()
			if err != nil {
				return err
			}
			if len(state.PeerCertificates) == 0 || !c.PrivateKey.(ed25519.PrivateKey).Public().(ed25519.PublicKey).Equal(state.PeerCertificates[0].PublicKey) {
				return errors.New("the peer belongs to a different job")
			}
			return nil
		},
	})
}

func certificate(key []byte) (*tls.Certificate, error) {
	if len(key) != ed25519.SeedSize {
		return nil, fmt.Errorf("invalid job key: expected %d bytes, got %d", ed25519.SeedSize, len(key))
	}
	private := ed25519.NewKeyFromSeed(key)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	encoded, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		return nil, err
	}
	return &tls.Certificate{Certificate: [][]byte{encoded}, PrivateKey: private}, nil
}
