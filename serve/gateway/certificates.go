package gateway

import (
	"crypto/tls"
	"log/slog"
	"path/filepath"

	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/serve/discovery"
)

// certificates holds the node's certificate from the cluster's CA and, optionally, an operator's certificate (X11).
type certificates struct {
	node, public *pki.KeyPair
	tlsConfig    *tls.Config
}

func newCertificates(dir string, logger *slog.Logger) *certificates {
	in := func(certificate, key string) *pki.KeyPair {
		return pki.OptionalKeyPair(filepath.Join(dir, certificate), filepath.Join(dir, key), logger)
	}
	c := &certificates{
		node:   in(discovery.CertificateFile, discovery.CertificateFile),
		public: in(discovery.PublicCertificateFile, discovery.PublicKeyFile),
	}
	c.tlsConfig = &tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: c.choose, NextProtos: []string{"h2", "http/1.1"}}
	return c
}

// config returns the TLS configuration, or nil if the node has no certificate. It is called once per connection.
func (c *certificates) config() *tls.Config {
	if c.node.Certificate() == nil {
		return nil
	}
	return c.tlsConfig
}

// choose implements tls.Config.GetCertificate. The Python client, which verifies the cluster's CA too, sends no server
// name.
func (c *certificates) choose(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if !pki.IsDialer(hello) {
		if public := c.public.ForHost(hello.ServerName); public != nil {
			return public, nil
		}
	}
	return c.node.Certificate(), nil
}
