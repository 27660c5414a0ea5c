package gateway

import (
	"crypto/tls"
	"os"
	"sync"
	"time"
)

// certificate provides the gateway's TLS certificate, and reloads it when its file changes.
type certificate struct {
	path string

	mu        sync.Mutex // guards the fields below
	modTime   time.Time
	tlsConfig *tls.Config // nil if there is no certificate
}

// config returns the TLS configuration, or nil if there is no certificate. It is called once per connection.
func (c *certificate) config() *tls.Config {
	c.mu.Lock()
	defer c.mu.Unlock()
	info, err := os.Stat(c.path)
	if err != nil || info.ModTime().Equal(c.modTime) {
		return c.tlsConfig // The cached certificate remains valid for some time.
	}
	pair, err := tls.LoadX509KeyPair(c.path, c.path)
	if err != nil {
		return c.tlsConfig
	}
	c.modTime = info.ModTime()
	c.tlsConfig = &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2", "http/1.1"}}
	return c.tlsConfig
}
