package keyring

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/wait"
)

// Certificates issues this coordinator's TLS certificates from the cluster's certificate authority.
type Certificates struct {
	id   string
	ring *Ring
	// Keys authenticate the coordinator's own calls. AnonymousKeys are for forwarded calls: they verify the server but
	// present no client certificate.
	Keys, AnonymousKeys *pki.Keyring
	public              *pki.KeyPair // an externally issued certificate for browsers; may be nil

	renewMu sync.Mutex // serializes Renew, so that a periodic call cannot undo a rotation

	mu     sync.Mutex                  // guards the fields below
	hosts  []string                    // DNS names and IP addresses of this coordinator
	issued map[pki.Digest]*certificate // by authority
}

type certificate struct {
	*tls.Certificate
	issuedAt time.Time
	numHosts int // length of Certificates.hosts when it was issued
}

// NewCertificates issues the first certificate of the coordinator with this id. certFile and keyFile name an optional
// public certificate, and logger gets a warning if it cannot be reloaded.
func NewCertificates(id, certFile, keyFile string, ring *Ring, hosts []string, logger *slog.Logger) (*Certificates, error) {
	p := &Certificates{
		id: id, ring: ring, hosts: append(hosts, "localhost", "127.0.0.1", "::1"), issued: make(map[pki.Digest]*certificate),
		Keys: pki.NewKeyring(nil, nil), AnonymousKeys: pki.NewKeyring(nil, nil),
	}
	if certFile != "" {
		var err error
		if p.public, err = pki.OpenKeyPair(certFile, keyFile, logger); err != nil {
			return nil, fmt.Errorf("coordinator: certificate: %w", err)
		}
	}
	return p, p.Renew()
}

// AuthoritiesOf derives a certificate authority from each secret.
func AuthoritiesOf(secrets []string) ([]*pki.Authority, error) {
	authorities := make([]*pki.Authority, len(secrets))
	for i, secret := range secrets {
		var err error
		if authorities[i], err = pki.NewAuthority(secret); err != nil {
			return nil, err
		}
	}
	return authorities, nil
}

// issue returns a certificate signed by authority that also covers host, if not empty. It reuses the cached one until
// that is due for renewal, or a jump of the clock has made it invalid.
func (p *Certificates) issue(authority *pki.Authority, host string) (*tls.Certificate, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if host != "" && !slices.Contains(p.hosts, host) {
		p.hosts = append(p.hosts, host)
	}
	now, last := time.Now(), p.issued[authority.Digest()]
	if last == nil || last.numHosts < len(p.hosts) || now.Sub(last.issuedAt) > pki.RenewAfter || !pki.IsValidAt(last.issuedAt, now) {
		cert, err := authority.IssueWithKey(pki.Identity{Role: pki.Coordinator, Name: p.id}, p.hosts, now)
		if err != nil {
			return nil, err
		}
		// Cross-signing keeps the CA files from 'weir api --certificate' valid during and after a rotation.
		others, err := AuthoritiesOf(p.ring.Known())
		if err != nil {
			return nil, err
		}
		if cert.Certificate, err = authority.CrossSign(cert.Certificate, others); err != nil {
			return nil, err
		}
		last = &certificate{cert, now, len(p.hosts)}
		p.issued[authority.Digest()] = last
	}
	return last.Certificate, nil
}

// GetCertificate implements tls.Config.GetCertificate. It returns the public certificate if that matches the server name,
// and otherwise a cluster certificate that covers the local address of the connection. If possible, a Weir client gets a
// certificate from an authority that it trusts.
func (p *Certificates) GetCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	trusted, isWeirClient := pki.ClientPins(hello)
	if !isWeirClient && p.public != nil {
		if certificate := p.public.ForHost(hello.ServerName); certificate != nil {
			return certificate, nil
		}
	}
	host, _, _ := net.SplitHostPort(hello.Conn.LocalAddr().String())
	if net.ParseIP(host) == nil {
		host = ""
	}
	authorities, err := AuthoritiesOf(p.ring.Known())
	if err != nil {
		return nil, err
	}
	chosen := slices.IndexFunc(authorities, func(a *pki.Authority) bool { return slices.Contains(trusted, a.Digest()) })
	return p.issue(authorities[max(chosen, 0)], host)
}

// Pins returns the digests of the accepted authorities.
func (p *Certificates) Pins() pki.Pins {
	authorities, _ := AuthoritiesOf(p.ring.Accepted()) // Renew has already derived them without error.
	var pins pki.Pins
	for _, a := range authorities {
		pins = append(pins, a.Digest())
	}
	return pins
}

// Invalidate clears the cache, so that all certificates are reissued.
func (p *Certificates) Invalidate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.issued)
}

// Renew updates Keys and AnonymousKeys with the accepted authorities and a valid certificate from the current authority.
func (p *Certificates) Renew() error {
	p.renewMu.Lock()
	defer p.renewMu.Unlock()
	authorities, err := AuthoritiesOf(p.ring.Accepted())
	if err != nil {
		return err
	}
	cert, err := p.issue(authorities[0], "")
	if err != nil {
		return err
	}
	p.Keys.Set(p.Pins(), cert)
	p.AnonymousKeys.Set(p.Pins(), nil)
	return nil
}

// validityInterval is how often Run checks whether a jump of the clock has made the certificate invalid.
const validityInterval = 5 * time.Second

// Run calls Renew periodically until ctx is canceled.
func (p *Certificates) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := p.Renew(); err != nil {
			return err
		}
		wait.Sleep(ctx, validityInterval)
	}
	return nil
}

// PublicNames returns the DNS names of the public certificate, if there is one.
func (p *Certificates) PublicNames() []string {
	if p.public == nil {
		return nil
	}
	return p.public.Certificate().Leaf.DNSNames
}
