// Package pki authenticates the machines of a cluster with certificates and tokens.
//
// The coordinators share a secret, and the key of the cluster's authority follows from it. So every coordinator can give certificates, none
// has to store or send that key, and all have the same one. A certificate names a role and whoever has it; its holder made the key for it
// and keeps that to itself. The Digest of the authority's public key is all that others need to know a cluster again: tokens begin with it.
//
// Start with NewAuthority where the secret is, and with Pins elsewhere.
package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base32"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/argon2"
)

// Role says what the holder of a certificate is.
type Role string

// The roles that certificates have.
const (
	Coordinator Role = "coordinator"
	Node        Role = "node"
)

// Identity is who a certificate belongs to.
type Identity struct {
	Role Role
	// Name is that of the coordinator or node.
	Name string
	// Key is the digest of its public key, and Authority that of whoever has certified it.
	Key, Authority Digest
	// Expired is set where the time of the certificate is over. It is still good for getting the next one.
	Expired bool
	// Issued is when the certificate was issued, in whole seconds.
	Issued time.Time
}

const (
	// Lifetime is how long a certificate lasts, and RenewAfter when its holder asks for the next one.
	Lifetime   = 90 * 24 * time.Hour
	RenewAfter = 60 * 24 * time.Hour
	// tolerance is how far the clocks of two machines may differ.
	tolerance = time.Hour
)

// Digest names a public key.
type Digest string

// encoding writes digests with letters and digits that no shell, address or list treats in a special way.
var encoding = base32.StdEncoding.WithPadding(base32.NoPadding)

// digestLength is that of a written digest: 160 bits.
const digestLength = 32

func digestOf(publicKeyInfo []byte) Digest {
	sum := sha256.Sum256(publicKeyInfo)
	return Digest(strings.ToLower(encoding.EncodeToString(sum[:])[:digestLength]))
}

// ParseDigest reads what Digest holds.
func ParseDigest(text string) (Digest, error) {
	if decoded, err := encoding.DecodeString(strings.ToUpper(text)); err != nil || len(decoded) != digestLength*5/8 {
		return "", fmt.Errorf("invalid cluster key fingerprint %q: expected %d letters and digits", text, digestLength)
	}
	return Digest(strings.ToLower(text)), nil
}

// Authority gives certificates in the name of the cluster.
type Authority struct {
	seed        []byte
	key         *ecdsa.PrivateKey
	certificate *x509.Certificate
}

var (
	authoritiesLock sync.Mutex
	// authorities remembers what took a while to compute.
	authorities = make(map[string]*Authority)
)

// NewAuthority returns the authority that follows from a cluster's secret. People may have chosen it, and everybody can see the public key:
// so every guess has a price.
func NewAuthority(secret string) (*Authority, error) {
	authoritiesLock.Lock()
	defer authoritiesLock.Unlock()
	if a := authorities[secret]; a != nil {
		return a, nil
	}
	const passes, kibibytes, threads = 2, 19 << 10, 1 // RFC 9106 and OWASP's advice for one thread
	stretched := argon2.IDKey([]byte(secret), []byte("weir authority"), passes, kibibytes, threads, 32)
	key, err := keyFrom(stretched)
	if err != nil {
		return nil, err
	}
	// It differs between coordinators in its signature alone, which nobody looks at.
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "Weir cluster"},
		NotBefore: time.Date(1990, 1, 1, 0, 0, 0, 0, time.UTC), NotAfter: time.Date(2120, 1, 1, 0, 0, 0, 0, time.UTC),
		IsCA: true, BasicConstraintsValid: true, MaxPathLen: 1, KeyUsage: x509.KeyUsageCertSign,
	}
	encoded, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("trust: create the CA certificate: %w", err)
	}
	certificate, err := x509.ParseCertificate(encoded)
	if err != nil {
		return nil, fmt.Errorf("trust: %w", err)
	}
	a := &Authority{stretched, key, certificate}
	authorities[secret] = a
	return a, nil
}

// keyFrom makes the key of P-256 that follows from a seed.
func keyFrom(seed []byte) (*ecdsa.PrivateKey, error) {
	for try := byte(0); ; try++ { // A scalar above the order of the curve is as likely as one in 2^32.
		scalar, err := hkdf.Key(sha256.New, seed, nil, "p256 "+string('0'+rune(try)), 32)
		if err != nil {
			return nil, fmt.Errorf("trust: %w", err)
		}
		if key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar); err == nil {
			return key, nil
		}
	}
}

// Digest returns by what others know the cluster.
func (a *Authority) Digest() Digest { return digestOf(a.certificate.RawSubjectPublicKeyInfo) }

// Derive returns a key of 32 bytes for a purpose of the coordinators. Nobody else can know it.
func (a *Authority) Derive(purpose string) []byte {
	key, err := hkdf.Key(sha256.New, a.seed, nil, "key for "+purpose, 32)
	if err != nil {
		panic(fmt.Sprintf("trust: derive a key: %v", err)) // only if it were too long
	}
	return key
}

// Certificate returns that of the authority, for programs that want a file of it.
func (a *Authority) Certificate() *x509.Certificate { return a.certificate }

// Issue certifies that a public key belongs to somebody who answers at these hosts, which are names or addresses. It returns the new
// certificate and then that of the authority.
func (a *Authority) Issue(key crypto.PublicKey, who Identity, hosts []string, now time.Time) ([][]byte, error) {
	if who.Role == "" || who.Name == "" {
		return nil, errors.New("trust: a certificate needs a role and a name")
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, fmt.Errorf("trust: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{OrganizationalUnit: []string{string(who.Role)}, CommonName: who.Name},
		NotBefore: now.Add(-tolerance), NotAfter: now.Add(Lifetime), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else if host != "" {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	encoded, err := x509.CreateCertificate(rand.Reader, template, a.certificate, key, a.key)
	if err != nil {
		return nil, fmt.Errorf("trust: create a certificate for %s %s: %w", who.Role, who.Name, err)
	}
	return [][]byte{encoded, a.certificate.Raw}, nil
}

// Vouch returns what follows the certificate of somebody, who got it from this authority, so that whoever trusts an earlier one knows them, too:
// each of the earlier ones certifies the key of this one.
func (a *Authority) Vouch(chain [][]byte, earlier []*Authority) ([][]byte, error) {
	vouched := [][]byte{chain[0]}
	var roots [][]byte
	for _, e := range earlier {
		if e.Digest() == a.Digest() {
			continue
		}
		template := *a.certificate
		template.AuthorityKeyId = e.certificate.SubjectKeyId // All authorities have one name, so OpenSSL tells them apart by their keys.
		encoded, err := x509.CreateCertificate(rand.Reader, &template, e.certificate, a.certificate.PublicKey, e.key)
		if err != nil {
			return nil, fmt.Errorf("trust: cross-sign the next CA: %w", err)
		}
		vouched, roots = append(vouched, encoded), append(roots, e.certificate.Raw)
	}
	// OpenSSL takes the first certificate of a key, and goes on from there: one that ends in itself would be the end.
	return append(append(vouched, chain[1:]...), roots...), nil
}

// Own returns a new key with a certificate, for whoever has the authority itself.
func (a *Authority) Own(who Identity, hosts []string, now time.Time) (*tls.Certificate, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	chain, err := a.Issue(key.Public(), who, hosts, now)
	if err != nil {
		return nil, err
	}
	return &tls.Certificate{Certificate: chain, PrivateKey: key}, nil
}

// NewKey makes a key that a certificate can be asked for.
func NewKey() (*ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("trust: generate a key: %w", err)
	}
	return key, nil
}

// Encode writes a certificate and its key as PEM, for a file that only its owner may read.
func Encode(c *tls.Certificate) ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("trust: %w", err)
	}
	var text []byte
	for _, certificate := range c.Certificate {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})...)
	}
	return append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), nil
}
