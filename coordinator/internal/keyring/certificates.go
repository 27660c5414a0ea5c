package keyring

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/weir-ml/weir/coordinator/internal/wait"
	"github.com/weir-ml/weir/internal/security/pki"
)

// Certificates are the certificates of this coordinator. It makes them itself, since it has the authority.
type Certificates struct {
	id   string
	ring *Ring
	// Keys are for calls in the coordinator's own name, and AnonymousKeys for those that it passes on: they know the cluster, and say
	// nothing of who calls.
	Keys, AnonymousKeys *pki.Keyring
	public              *publicCertificate // nil for none

	mu     sync.Mutex                  // guards the fields below
	hosts  []string                    // names and addresses at which it is reached
	issued map[pki.Digest]*certificate // by authority
}

type certificate struct {
	*tls.Certificate
	at    time.Time
	hosts int // how many of papers.hosts it names
}

// NewCertificates issues the first certificate of the coordinator with this id. certFile and keyFile name an optional
// public certificate.
func NewCertificates(id, certFile, keyFile string, ring *Ring, hosts []string) (*Certificates, error) {
	p := &Certificates{
		id: id, ring: ring, hosts: append(hosts, "localhost", "127.0.0.1", "::1"), issued: make(map[pki.Digest]*certificate),
		Keys: pki.NewKeyring(nil, nil), AnonymousKeys: pki.NewKeyring(nil, nil),
	}
	if certFile != "" {
		var err error
		if p.public, err = openPublic(certFile, keyFile); err != nil {
			return nil, err
		}
	}
	return p, p.Renew()
}

// AuthoritiesOf returns those that follow from secrets.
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

// issue returns a certificate of an authority that is valid for a while, and for a host if it is not empty.
func (p *Certificates) issue(authority *pki.Authority, host string) (*tls.Certificate, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if host != "" && !slices.Contains(p.hosts, host) {
		p.hosts = append(p.hosts, host)
	}
	now, last := time.Now(), p.issued[authority.Digest()]
	if last == nil || last.hosts < len(p.hosts) || now.Sub(last.at) > pki.RenewAfter {
		own, err := authority.Own(pki.Identity{Role: pki.Coordinator, Name: p.id}, p.hosts, now)
		if err != nil {
			return nil, err
		}
		// 'weir api --certificate' prints all authorities, so files go on to serve while the secret changes, and after it.
		others, err := AuthoritiesOf(p.ring.Known())
		if err != nil {
			return nil, err
		}
		if own.Certificate, err = authority.Vouch(own.Certificate, others); err != nil {
			return nil, err
		}
		last = &certificate{own, now, len(p.hosts)}
		p.issued[authority.Digest()] = last
	}
	return last.Certificate, nil
}

// GetCertificate answers a client that asks who this is: with the public certificate where its name was called, else with one of the cluster that
// names the address at which the client has arrived. Clients of Weir get one of the authority that they trust, if there is any.
func (p *Certificates) GetCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	trusted, ours := pki.Expected(hello)
	if !ours && p.public != nil {
		if certificate := p.public.forHost(hello.ServerName); certificate != nil {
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

// Pins returns whose certificates count.
func (p *Certificates) Pins() pki.Pins {
	authorities, _ := AuthoritiesOf(p.ring.Accepted()) // Renew has made them before
	var pins pki.Pins
	for _, a := range authorities {
		pins = append(pins, a.Digest())
	}
	return pins
}

// Invalidate lets all certificates be made anew.
func (p *Certificates) Invalidate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.issued)
}

// Renew lets the coordinator's own calls show a valid certificate of the current authority.
func (p *Certificates) Renew() error {
	authorities, err := AuthoritiesOf(p.ring.Accepted())
	if err != nil {
		return err
	}
	own, err := p.issue(authorities[0], "")
	if err != nil {
		return err
	}
	p.Keys.Set(p.Pins(), own)
	p.AnonymousKeys.Set(p.Pins(), nil)
	return nil
}

// Run does so in time until ctx ends.
func (p *Certificates) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := p.Renew(); err != nil {
			return err
		}
		wait.Until(ctx, nil, time.Now().Add(24*time.Hour))
	}
	return nil
}

// publicCertificate is one that others than the cluster have given, for a name that browsers know. Whoever renews it replaces its files.
type publicCertificate struct {
	files [2]string // certificate and key

	mu      sync.Mutex // guards the fields below
	changed [2]time.Time
	loaded  *tls.Certificate
}

func openPublic(certificate, key string) (*publicCertificate, error) {
	p := &publicCertificate{files: [2]string{certificate, key}}
	if _, err := p.load(); err != nil {
		return nil, fmt.Errorf("coordinator: certificate: %w", err)
	}
	return p, nil
}

// load reads the files if they have changed. A certificate whose key is not there yet leaves the last one in place.
func (p *publicCertificate) load() (*tls.Certificate, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var changed [2]time.Time
	for i, path := range p.files {
		info, err := os.Stat(path)
		if err != nil {
			return p.loaded, err
		}
		changed[i] = info.ModTime()
	}
	if p.loaded != nil && changed == p.changed {
		return p.loaded, nil
	}
	loaded, err := tls.LoadX509KeyPair(p.files[0], p.files[1])
	if err != nil {
		return p.loaded, err
	}
	p.loaded, p.changed = &loaded, changed
	return p.loaded, nil
}

// forHost returns the certificate if it is good for a name, else nil.
func (p *publicCertificate) forHost(host string) *tls.Certificate {
	certificate, _ := p.load() // after an error it is the last one
	if host == "" || certificate.Leaf.VerifyHostname(host) != nil {
		return nil
	}
	return certificate
}

// PublicNames returns the DNS names of the public certificate, if there is one.
func (p *Certificates) PublicNames() []string {
	if p.public == nil {
		return nil
	}
	certificate, _ := p.public.load() // After an error, the previous certificate stays in use.
	return certificate.Leaf.DNSNames
}
