package coordinator

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/weir-ml/weir/internal/security/pki"
)

// papers are the certificates of this coordinator. It makes them itself, since it has the authority.
type papers struct {
	id   string
	ring *ring
	// keys are for calls in the coordinator's own name, and strangerKeys for those that it passes on: they know the cluster, and say
	// nothing of who calls.
	keys, strangerKeys *pki.Keyring
	public             *publicCertificate // nil for none

	mu    sync.Mutex                  // guards the fields below
	hosts []string                    // names and addresses at which it is reached
	made  map[pki.Digest]*certificate // by authority
}

type certificate struct {
	*tls.Certificate
	at    time.Time
	hosts int // how many of papers.hosts it names
}

func newPapers(cfg Config, ring *ring, hosts []string) (*papers, error) {
	p := &papers{
		id: cfg.ID, ring: ring, hosts: append(hosts, "localhost", "127.0.0.1", "::1"), made: make(map[pki.Digest]*certificate),
		keys: pki.NewKeyring(nil, nil), strangerKeys: pki.NewKeyring(nil, nil),
	}
	if cfg.Certificate != "" {
		var err error
		if p.public, err = openPublic(cfg.Certificate, cfg.Key); err != nil {
			return nil, err
		}
	}
	return p, p.renewNow()
}

// authoritiesOf returns those that follow from secrets.
func authoritiesOf(secrets []string) ([]*pki.Authority, error) {
	authorities := make([]*pki.Authority, len(secrets))
	for i, secret := range secrets {
		var err error
		if authorities[i], err = pki.NewAuthority(secret); err != nil {
			return nil, err
		}
	}
	return authorities, nil
}

// by returns a certificate of an authority that is valid for a while, and for a host if it is not empty.
func (p *papers) by(authority *pki.Authority, host string) (*tls.Certificate, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if host != "" && !slices.Contains(p.hosts, host) {
		p.hosts = append(p.hosts, host)
	}
	now, last := time.Now(), p.made[authority.Digest()]
	if last == nil || last.hosts < len(p.hosts) || now.Sub(last.at) > pki.RenewAfter {
		own, err := authority.Own(pki.Identity{Role: pki.Coordinator, Name: p.id}, p.hosts, now)
		if err != nil {
			return nil, err
		}
		// 'weir api --certificate' prints all authorities, so files go on to serve while the secret changes, and after it.
		others, err := authoritiesOf(p.ring.known())
		if err != nil {
			return nil, err
		}
		if own.Certificate, err = authority.Vouch(own.Certificate, others); err != nil {
			return nil, err
		}
		last = &certificate{own, now, len(p.hosts)}
		p.made[authority.Digest()] = last
	}
	return last.Certificate, nil
}

// show answers a client that asks who this is: with the public certificate where its name was called, else with one of the cluster that
// names the address at which the client has arrived. Clients of Weir get one of the authority that they trust, if there is any.
func (p *papers) show(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	trusted, ours := pki.Expected(hello)
	if !ours && p.public != nil {
		if certificate := p.public.named(hello.ServerName); certificate != nil {
			return certificate, nil
		}
	}
	host, _, _ := net.SplitHostPort(hello.Conn.LocalAddr().String())
	if net.ParseIP(host) == nil {
		host = ""
	}
	authorities, err := authoritiesOf(p.ring.known())
	if err != nil {
		return nil, err
	}
	chosen := slices.IndexFunc(authorities, func(a *pki.Authority) bool { return slices.Contains(trusted, a.Digest()) })
	return p.by(authorities[max(chosen, 0)], host)
}

// pins returns whose certificates count.
func (p *papers) pins() pki.Pins {
	authorities, _ := authoritiesOf(p.ring.counting()) // renewNow has made them before
	var pins pki.Pins
	for _, a := range authorities {
		pins = append(pins, a.Digest())
	}
	return pins
}

// forget lets all certificates be made anew.
func (p *papers) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.made)
}

// renewNow lets the coordinator's own calls show a valid certificate of the current authority.
func (p *papers) renewNow() error {
	authorities, err := authoritiesOf(p.ring.counting())
	if err != nil {
		return err
	}
	own, err := p.by(authorities[0], "")
	if err != nil {
		return err
	}
	p.keys.Set(p.pins(), own)
	p.strangerKeys.Set(p.pins(), nil)
	return nil
}

// renew does so in time until ctx ends.
func (p *papers) renew(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := p.renewNow(); err != nil {
			return err
		}
		wait(ctx, nil, time.Now().Add(24*time.Hour))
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

// named returns the certificate if it is good for a name, else nil.
func (p *publicCertificate) named(host string) *tls.Certificate {
	certificate, _ := p.load() // after an error it is the last one
	if host == "" || certificate.Leaf.VerifyHostname(host) != nil {
		return nil
	}
	return certificate
}

// names are those in the certificate.
func (p *publicCertificate) names() []string {
	certificate, _ := p.load()
	return certificate.Leaf.DNSNames
}
