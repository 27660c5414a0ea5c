// Package pki authenticates the machines of a cluster with certificates and tokens.
//
// The key of the cluster's certificate authority (CA) is derived from the cluster secret. Every coordinator thus has
// the same CA key and can issue certificates, and the key is never stored or transmitted. A certificate states its
// holder's role and name; the holder generates the private key and never shares it. Clients recognize a cluster by
// pinning the Digest of the CA's public key, which is also the first part of every token.
//
// Start with NewAuthority on coordinators, and with Pins elsewhere.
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
	"regexp"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/argon2"
)

// Role is the kind of machine that holds a certificate.
type Role string

// Certificate roles.
const (
	Coordinator Role = "coordinator"
	Node        Role = "node"
)

// Identity describes the holder of a certificate.
type Identity struct {
	Role Role
	// Name is the name of the coordinator or node.
	Name string
	// Key is the digest of the holder's public key, and Authority is the digest of the CA that certified it.
	Key, Authority Digest
	// Expired is set if the certificate has expired or is not valid yet. Such a certificate can still be used for renewal.
	Expired bool
	// Issued is when the certificate was issued, in whole seconds.
	Issued time.Time
}

const (
	// Lifetime is the validity period of a certificate, and RenewAfter is the age at which its holder renews it.
	Lifetime   = 90 * 24 * time.Hour
	RenewAfter = 60 * 24 * time.Hour
	// maxClockSkew is the tolerated difference between the clocks of two machines.
	maxClockSkew = time.Hour
)

// Digest is the fingerprint of a public key.
type Digest string

// encoding uses only letters and digits, so that digests need no escaping in shells, URLs or lists.
var encoding = base32.StdEncoding.WithPadding(base32.NoPadding)

// digestLength is the number of characters in a Digest, which encode 160 bits.
const digestLength = 32

func digestOf(publicKeyInfo []byte) Digest {
	sum := sha256.Sum256(publicKeyInfo)
	return Digest(strings.ToLower(encoding.EncodeToString(sum[:])[:digestLength]))
}

// ParseDigest validates a digest and converts it to lowercase.
func ParseDigest(text string) (Digest, error) {
	if decoded, err := encoding.DecodeString(strings.ToUpper(text)); err != nil || len(decoded) != digestLength*5/8 {
		return "", fmt.Errorf("invalid cluster key fingerprint %q: expected %d letters and digits", text, digestLength)
	}
	return Digest(strings.ToLower(text)), nil
}

// Authority is a cluster's certificate authority.
type Authority struct {
	seed        []byte
	key         *ecdsa.PrivateKey
	certificate *x509.Certificate
}

var (
	authoritiesLock sync.Mutex
	// authorityCache caches NewAuthority by secret, because key derivation is slow.
	authorityCache = make(map[string]*Authority)
)

// NewAuthority derives the CA from a cluster secret. A user may have chosen the secret, and the public key is visible
// to anyone, so the secret is stretched with Argon2id to slow down offline guessing.
func NewAuthority(secret string) (*Authority, error) {
	authoritiesLock.Lock()
	defer authoritiesLock.Unlock()
	if a := authorityCache[secret]; a != nil {
		return a, nil
	}
	const passes, kibibytes, threads = 2, 19 << 10, 1 // RFC 9106 and OWASP's advice for one thread
	stretched := argon2.IDKey([]byte(secret), []byte("weir authority"), passes, kibibytes, threads, 32)
	key, err := deriveKey(stretched)
	if err != nil {
		return nil, err
	}
	// Each coordinator's copy of this certificate differs only in its signature, which is never verified.
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "Weir cluster"},
		NotBefore: time.Date(1990, 1, 1, 0, 0, 0, 0, time.UTC), NotAfter: time.Date(2120, 1, 1, 0, 0, 0, 0, time.UTC),
		IsCA: true, BasicConstraintsValid: true, MaxPathLen: 1, KeyUsage: x509.KeyUsageCertSign,
	}
	encoded, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("pki: create the CA certificate: %w", err)
	}
	certificate, err := x509.ParseCertificate(encoded)
	if err != nil {
		return nil, fmt.Errorf("pki: %w", err)
	}
	a := &Authority{stretched, key, certificate}
	authorityCache[secret] = a
	return a, nil
}

// deriveKey deterministically derives a P-256 key from a seed.
func deriveKey(seed []byte) (*ecdsa.PrivateKey, error) {
	for attempt := byte(0); ; attempt++ { // A scalar exceeds the order of the curve with probability 2^-32.
		scalar, err := hkdf.Key(sha256.New, seed, nil, "p256 "+string('0'+rune(attempt)), 32)
		if err != nil {
			return nil, fmt.Errorf("pki: %w", err)
		}
		if key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar); err == nil {
			return key, nil
		}
	}
}

// Digest returns the fingerprint that identifies the cluster.
func (a *Authority) Digest() Digest { return digestOf(a.certificate.RawSubjectPublicKeyInfo) }

// PEM returns the CA's certificate, for clients that cannot verify a digest.
func (a *Authority) PEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.certificate.Raw})
}

// Derive derives a 32-byte key for the given purpose. Only holders of the cluster secret can compute it.
func (a *Authority) Derive(purpose string) []byte {
	key, err := hkdf.Key(sha256.New, a.seed, nil, "key for "+purpose, 32)
	if err != nil {
		panic(fmt.Sprintf("pki: derive a key: %v", err)) // fails only for an excessive key length
	}
	return key
}

// Issue certifies that key belongs to subject, which serves at hosts (DNS names or IP addresses). It returns the chain:
// the new certificate, then the CA certificate.
func (a *Authority) Issue(key crypto.PublicKey, subject Identity, hosts []string, now time.Time) ([][]byte, error) {
	if subject.Role == "" || subject.Name == "" {
		return nil, errors.New("pki: a certificate needs a role and a name")
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, fmt.Errorf("pki: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{OrganizationalUnit: []string{string(subject.Role)}, CommonName: subject.Name},
		NotBefore: now.Add(-maxClockSkew), NotAfter: now.Add(Lifetime), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else if host != "" {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	if len(template.DNSNames) == 0 { // Without a DNS name, OpenSSL treats the subject's name as a host name.
		template.DNSNames = []string{"weir.invalid"}
	}
	encoded, err := x509.CreateCertificate(rand.Reader, template, a.certificate, key, a.key)
	if err != nil {
		return nil, fmt.Errorf("pki: create a certificate for %s %s: %w", subject.Role, subject.Name, err)
	}
	return [][]byte{encoded, a.certificate.Raw}, nil
}

// CrossSign extends a chain issued by a with a cross-certificate from each earlier CA, so that clients that still pin
// an earlier CA accept the chain.
func (a *Authority) CrossSign(chain [][]byte, previous []*Authority) ([][]byte, error) {
	extended := [][]byte{chain[0]}
	var roots [][]byte
	for _, e := range previous {
		if e.Digest() == a.Digest() {
			continue
		}
		template := *a.certificate
		template.AuthorityKeyId = e.certificate.SubjectKeyId // All CAs have the same name, so OpenSSL distinguishes them by key id.
		encoded, err := x509.CreateCertificate(rand.Reader, &template, e.certificate, a.certificate.PublicKey, e.key)
		if err != nil {
			return nil, fmt.Errorf("pki: cross-sign the next CA: %w", err)
		}
		extended = append(extended, encoded)
		roots = append(roots, e.certificate.Raw)
	}
	// OpenSSL builds the path from the first certificate it finds for a key and stops at a self-signed one, so the
	// cross-certificates must come first.
	return append(append(extended, chain[1:]...), roots...), nil
}

// IssueWithKey generates a key and issues a certificate for it, for processes that hold the CA themselves.
func (a *Authority) IssueWithKey(subject Identity, hosts []string, now time.Time) (*tls.Certificate, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	chain, err := a.Issue(key.Public(), subject, hosts, now)
	if err != nil {
		return nil, err
	}
	return &tls.Certificate{Certificate: chain, PrivateKey: key}, nil
}

// NewKey generates a private key for a certificate.
func NewKey() (*ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("pki: generate a key: %w", err)
	}
	return key, nil
}

// Encode returns a certificate chain and its private key as PEM. Store it in a file that only its owner can read.
func Encode(c *tls.Certificate) ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
	if err != nil {
		return nil, fmt.Errorf("pki: %w", err)
	}
	var text []byte
	for _, certificate := range c.Certificate {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})...)
	}
	return append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), nil
}

// ParseKey parses the public key of a certificate request, a DER SubjectPublicKeyInfo, and returns it with its digest.
func ParseKey(encoded []byte) (crypto.PublicKey, Digest, error) {
	key, err := x509.ParsePKIXPublicKey(encoded)
	if err != nil {
		return nil, "", fmt.Errorf("pki: read a public key: %w", err)
	}
	return key, digestOf(encoded), nil
}

// SameHost reports whether a certificate for one host name or IP address is also valid for the other.
func SameHost(a, b string) bool {
	if ip := net.ParseIP(a); ip != nil {
		return ip.Equal(net.ParseIP(b))
	}
	return strings.EqualFold(strings.TrimSuffix(a, "."), strings.TrimSuffix(b, "."))
}

var hostNamePattern = regexp.MustCompile(`^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*\.?$`)

// IsHost reports whether text is an IP address or a host name without a wildcard.
func IsHost(text string) bool { return net.ParseIP(text) != nil || hostNamePattern.MatchString(text) }
