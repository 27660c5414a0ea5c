package pki

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"time"
)

// FetchAuthority connects to a coordinator of an unknown cluster and returns the digest of its CA. If the system's root
// CAs verify the certificate, as for a public host name, it reports systemTrusted instead. Otherwise the user must
// confirm the digest before anything is sent to that address (trust on first use).
func Meet(ctx context.Context, address string) (authority Digest, systemTrusted bool, err error) {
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
	intermediates := x509.NewCertPool()
	for _, certificate := range state.PeerCertificates[1:] {
		intermediates.AddCert(certificate)
	}
	if _, err := state.PeerCertificates[0].Verify(x509.VerifyOptions{DNSName: host, Intermediates: intermediates}); err == nil {
		return "", true, nil
	}
	for _, certificate := range state.PeerCertificates[1:] {
		digest := digestOf(certificate.RawSubjectPublicKeyInfo)
		if peer, err := (Pins{digest}).Identify(state, time.Now()); err == nil && peer.Role == Coordinator {
			return digest, false, nil
		}
	}
	return "", false, fmt.Errorf("%s: %w", address, ErrStranger)
}
