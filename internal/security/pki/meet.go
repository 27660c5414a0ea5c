package pki

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"time"
)

// Meet asks a coordinator of an unknown cluster for its certificate. known is set if the machine's own list of authorities vouches for it, as for a
// public name. Otherwise a person has to compare the digest before anything is said there.
func Meet(ctx context.Context, address string) (authority Digest, known bool, err error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return "", false, err
	}
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: host, NextProtos: []string{"http/1.1"},
		// Nothing is sent over this connection.
		InsecureSkipVerify: true,
	}
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
	if err != nil {
		return "", false, fmt.Errorf("cannot establish a TLS connection to %s: %w", address, err)
	}
	defer conn.Close()
	state := conn.(*tls.Conn).ConnectionState()
	others := x509.NewCertPool()
	for _, certificate := range state.PeerCertificates[1:] {
		others.AddCert(certificate)
	}
	if _, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{DNSName: host, Intermediates: others}); err == nil {
		return "", true, nil
	}
	for _, certificate := range state.PeerCertificates[1:] {
		digest := digestOf(certificate.RawSubjectPublicKeyInfo)
		if who, err := (Pins{digest}).Identify(state, time.Now()); err == nil && who.Role == Coordinator {
			return digest, false, nil
		}
	}
	return "", false, fmt.Errorf("%s: %w", address, ErrStranger)
}
