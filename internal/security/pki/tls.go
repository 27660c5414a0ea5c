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
	"slices"
	"strings"
	"time"
)

// Pins are the digests of the trusted CAs: normally one, and two while a cluster rotates its secret.
type Pins []Digest

// ErrUntrusted is returned for a peer without a certificate from a trusted CA.
var ErrUntrusted = errors.New("the peer has no certificate from this cluster")

// Client returns a client configuration that accepts only servers with one of the roles. cert may be nil, since users
// authenticate with tokens.
func (p Pins) Client(cert *tls.Certificate, protocols []string, roles ...Role) *tls.Config {
	if len(protocols) > 0 {
		protocols = append(slices.Clone(protocols), pinsALPNPrefix+p.String())
	}
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: protocols,
		// Addresses change and host names are not authoritative, so VerifyConnection checks the role certified by the
		// CA instead.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			peer, err := p.Identify(state, time.Now())
			if err != nil {
				return err
			}
			if !slices.Contains(roles, peer.Role) {
				return fmt.Errorf("%w that is valid for this connection: it identifies as %s %q", ErrUntrusted, peer.Role, peer.Name)
			}
			if peer.Expired {
				return notValidError(peer, time.Now())
			}
			return nil
		},
	}
	if cert != nil {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil }
	}
	return config
}

// pinsALPNPrefix starts a pseudo-protocol in ALPN by which Weir clients announce their pins. A server that also has a
// certificate from another CA uses it to pick the right one, and to avoid requesting client certificates from browsers.
const pinsALPNPrefix = "weir-authority="

// ClientPins returns the pins that a client announced, and whether it is a Weir client.
func ClientPins(hello *tls.ClientHelloInfo) (Pins, bool) {
	for _, protocol := range hello.SupportedProtos {
		if text, ok := strings.CutPrefix(protocol, pinsALPNPrefix); ok {
			pins, err := ParsePins(text)
			return pins, err == nil
		}
	}
	return nil, false
}

// IsDialer reports whether a handshake comes from a Dialer, which accepts only the cluster's certificates. A Dialer without
// Protocols cannot announce its pins, but unlike browsers and HTTP libraries it offers neither ALPN nor TLS 1.2.
func IsDialer(hello *tls.ClientHelloInfo) bool {
	_, announced := ClientPins(hello)
	return announced || (len(hello.SupportedProtos) == 0 && slices.Equal(hello.SupportedVersions, []uint16{tls.VersionTLS13}))
}

// Server returns a server configuration. Weir clients may present a certificate, which the caller verifies with
// Identify. An untrusted certificate is treated as no certificate.
func Server(certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error), protocols []string) *tls.Config {
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: protocols, GetCertificate: certificate, ClientAuth: tls.RequestClientCert,
	}
	if len(protocols) == 0 {
		return config
	}
	// A browser would prompt its user to choose a client certificate.
	browserConfig := config.Clone()
	browserConfig.ClientAuth = tls.NoClientCert
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if _, isClusterClient := ClientPins(hello); isClusterClient {
			return nil, nil
		}
		return browserConfig, nil
	}
	return config
}

// Identify verifies the peer's certificate chain and returns its identity. Errors wrap ErrUntrusted.
func (p Pins) Identify(state tls.ConnectionState, now time.Time) (Identity, error) {
	if len(state.PeerCertificates) == 0 {
		return Identity{}, ErrUntrusted
	}
	leaf, intermediates := state.PeerCertificates[0], x509.NewCertPool()
	for _, certificate := range state.PeerCertificates[1:] {
		intermediates.AddCert(certificate)
	}
	for _, certificate := range state.PeerCertificates[1:] {
		if !slices.Contains(p, digestOf(certificate.RawSubjectPublicKeyInfo)) {
			continue
		}
		authorities := x509.NewCertPool()
		authorities.AddCert(certificate)
		// The validity period is checked below, because an expired certificate still identifies its holder.
		options := x509.VerifyOptions{
			Roots: authorities, Intermediates: intermediates, CurrentTime: leaf.NotBefore, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
		}
		if _, err := leaf.Verify(options); err != nil {
			return Identity{}, fmt.Errorf("%w: %w", ErrUntrusted, err)
		}
		if len(leaf.Subject.OrganizationalUnit) != 1 {
			return Identity{}, ErrUntrusted
		}
		return Identity{
			Role: Role(leaf.Subject.OrganizationalUnit[0]), Name: leaf.Subject.CommonName,
			Key: digestOf(leaf.RawSubjectPublicKeyInfo), Authority: digestOf(certificate.RawSubjectPublicKeyInfo),
			Expired: now.After(leaf.NotAfter) || leaf.NotBefore.After(now.Add(maxClockSkew)),
			Issued:  leaf.NotBefore.Add(maxClockSkew),
		}, nil
	}
	return Identity{}, ErrUntrusted
}

// Task processes use self-signed certificates. Each generates one at startup, and the coordinators distribute its
// digest to its peers along with its address.

// NewSelfSigned returns a new self-signed certificate and its SHA-256.
func NewSelfSigned() (*tls.Certificate, []byte, error) {
	key, err := NewKey()
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().AddDate(10, 0, 0)}
	encoded, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, nil, fmt.Errorf("pki: create a certificate: %w", err)
	}
	digest := sha256.Sum256(encoded)
	return &tls.Certificate{Certificate: [][]byte{encoded}, PrivateKey: key}, digest[:], nil
}

// ErrCertificateMismatch is returned if the peer's certificate does not have the pinned digest.
var ErrCertificateMismatch = errors.New("the process's certificate does not match the one that the coordinators reported")

// PinnedClient returns a client configuration that accepts only the certificate with the given digest.
func PinnedClient(digest []byte, protocols ...string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: protocols,
		// There is no host name or CA to verify; VerifyConnection pins the certificate instead.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if got := sha256.Sum256(state.PeerCertificates[0].Raw); !bytes.Equal(got[:], digest) {
				return ErrCertificateMismatch
			}
			return nil
		},
	}
}
