package gateway

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/serve/discovery"
)

// certificates holds the node's certificate from the cluster's CA and, optionally, an operator's certificate (X11).
type certificates struct {
	node, public keyPair
	tlsConfig    *tls.Config
}

func newCertificates(dir string, logger *slog.Logger) *certificates {
	in := func(certificate, key string) [2]string {
		return [2]string{filepath.Join(dir, certificate), filepath.Join(dir, key)}
	}
	c := &certificates{
		node:   keyPair{paths: in(discovery.CertificateFile, discovery.CertificateFile), logger: logger},
		public: keyPair{paths: in(discovery.PublicCertificateFile, discovery.PublicKeyFile), logger: logger},
	}
	c.tlsConfig = &tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: c.choose, NextProtos: []string{"h2", "http/1.1"}}
	return c
}

// config returns the TLS configuration, or nil if the node has no certificate. It is called once per connection.
func (c *certificates) config() *tls.Config {
	if c.node.load() == nil {
		return nil
	}
	return c.tlsConfig
}

// choose implements tls.Config.GetCertificate. The Python client, which verifies the cluster's CA too, sends no server
// name.
func (c *certificates) choose(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if hello.ServerName != "" && !pki.IsDialer(hello) {
		if public := c.public.load(); public != nil && public.Leaf.VerifyHostname(hello.ServerName) == nil {
			return public, nil
		}
	}
	return c.node.load(), nil
}

// keyPair is a certificate that is reloaded when its files change.
type keyPair struct {
	paths  [2]string // certificate and key
	logger *slog.Logger

	mu     sync.Mutex     // guards the fields below
	read   [2]fs.FileInfo // the files as last read; nil for one that was missing
	loaded *tls.Certificate
}

// load returns the certificate, or nil if there is none. While the files are unusable, as when only one of them has
// been replaced, it returns the previous one.
func (p *keyPair) load() *tls.Certificate {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, err := os.Lstat(p.paths[0]); errors.Is(err, fs.ErrNotExist) {
		p.read, p.loaded = [2]fs.FileInfo{}, nil
		return nil
	}
	changed := false
	for i, path := range p.paths {
		info, _ := os.Stat(path) // Loading reports the error.
		changed = changed || !isUnchanged(p.read[i], info)
		p.read[i] = info
	}
	if !changed && p.loaded != nil {
		return p.loaded
	}
	if pair, err := tls.LoadX509KeyPair(p.paths[0], p.paths[1]); err == nil {
		p.loaded = &pair
	} else if changed {
		p.logger.Warn("cannot load a certificate; keeping the previous one", "file", p.paths[0], "error", err)
	}
	return p.loaded
}

// isUnchanged reports whether a and b describe the same version of a file. nil stands for a missing file.
func isUnchanged(a, b fs.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}
