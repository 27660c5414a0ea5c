package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Pins are the digests of the authorities that somebody trusts: one, and two while a cluster changes its secret.
type Pins []Digest

// ErrStranger ends a connection to somebody who has no certificate of a trusted authority.
var ErrStranger = errors.New("the peer has no certificate from this cluster")

// Client returns how to connect to somebody with one of these roles. own may be nil: people show who they are by tokens.
func (p Pins) Client(own *tls.Certificate, protocols []string, roles ...Role) *tls.Config {
	if len(protocols) > 0 {
		protocols = append(slices.Clone(protocols), expects+p.String())
	}
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: protocols,
		// Addresses change, and names belong to nobody here: what counts is who the authority says it is.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			who, err := p.Identify(state, time.Now())
			if err != nil {
				return err
			}
			if who.Expired || !slices.Contains(roles, who.Role) {
				return fmt.Errorf("%w that is valid for this connection: it identifies as %s %q", ErrStranger, who.Role, who.Name)
			}
			return nil
		},
	}
	if own != nil {
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own, nil }
	}
	return config
}

// expects begins the name of a protocol that nobody speaks. By it clients tell whom they trust, so that a server with a certificate of
// another authority, too, shows the right one, and so that it asks no browser for a certificate.
const expects = "weir-authority="

// Expected returns whom a client trusts, and whether it is one of Weir's.
func Expected(hello *tls.ClientHelloInfo) (Pins, bool) {
	for _, protocol := range hello.SupportedProtos {
		if text, ok := strings.CutPrefix(protocol, expects); ok {
			pins, err := ParsePins(text)
			return pins, err == nil
		}
	}
	return nil, false
}

// Server returns how to answer. Clients of Weir may show a certificate; who they are says Identify. An unknown certificate counts as none.
func Server(certificate func(*tls.ClientHelloInfo) (*tls.Certificate, error), protocols []string) *tls.Config {
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: protocols, GetCertificate: certificate, ClientAuth: tls.RequestClientCert,
	}
	if len(protocols) == 0 {
		return config
	}
	// A browser would ask its user which certificate to show.
	others := config.Clone()
	others.ClientAuth = tls.NoClientCert
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if _, ours := Expected(hello); ours {
			return nil, nil
		}
		return others, nil
	}
	return config
}

// Identify returns who is on the other side of a connection. An error wraps ErrStranger.
func (p Pins) Identify(state tls.ConnectionState, now time.Time) (Identity, error) {
	if len(state.PeerCertificates) == 0 {
		return Identity{}, ErrStranger
	}
	leaf, between := state.PeerCertificates[0], x509.NewCertPool()
	for _, certificate := range state.PeerCertificates[1:] {
		between.AddCert(certificate)
	}
	for _, certificate := range state.PeerCertificates[1:] {
		if !slices.Contains(p, digestOf(certificate.RawSubjectPublicKeyInfo)) {
			continue
		}
		authorities := x509.NewCertPool()
		authorities.AddCert(certificate)
		// The time is looked at below.
		options := x509.VerifyOptions{Roots: authorities, Intermediates: between, CurrentTime: leaf.NotBefore, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
		if _, err := leaf.Verify(options); err != nil {
			return Identity{}, fmt.Errorf("%w: %w", ErrStranger, err)
		}
		if len(leaf.Subject.OrganizationalUnit) != 1 || leaf.NotBefore.After(now.Add(tolerance)) {
			return Identity{}, ErrStranger
		}
		return Identity{
			Role: Role(leaf.Subject.OrganizationalUnit[0]), Name: leaf.Subject.CommonName,
			Key: digestOf(leaf.RawSubjectPublicKeyInfo), Authority: digestOf(certificate.RawSubjectPublicKeyInfo), Expired: now.After(leaf.NotAfter),
			Issued: leaf.NotBefore.Add(tolerance),
		}, nil
	}
	return Identity{}, ErrStranger
}
