package enroll

import (
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/host/checksum"
	"github.com/weir-ml/weir/internal/security/pki"
)

// identityFile is stored in a directory that outlives the agent. Anyone who can read it can impersonate the node.
const identityFile = "identity.json"

// identity is a node's persistent record of its cluster membership.
type identity struct {
	Name string `json:"name"`
	// Key is the node's private key, as PKCS #8 DER. Renewal keeps the key, so a lost response is harmless.
	Key          []byte   `json:"key"`
	Certificates [][]byte `json:"certificates"`
	Authorities  pki.Pins `json:"authorities"`
	Coordinators []string `json:"coordinators"`
}

// readIdentity reads the identity in dir. It returns nil if there is none.
func readIdentity(dir string) (*identity, error) {
	path := filepath.Join(dir, identityFile)
	if err := checksum.CheckSeal(path); err != nil {
		return nil, fmt.Errorf("%w; delete it, and join again with a new token", err)
	}
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("read the node identity: %w", err)
	}
	i := new(identity)
	if err := json.Unmarshal(content, i); err != nil {
		return nil, fmt.Errorf("cannot read the node identity in %s: %w; delete it, and join again with a new token", path, err)
	}
	if _, err := i.certificate(); err != nil {
		return nil, fmt.Errorf("the node identity in %s is damaged: %w; delete it, and join again with a new token", path, err)
	}
	return i, nil
}

// save atomically writes the identity to dir.
func (i *identity) save(dir string) error {
	content, err := json.MarshalIndent(i, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return atomicfile.Replace(filepath.Join(dir, identityFile), append(content, '\n'))
}

func (i *identity) privateKey() (*ecdsa.PrivateKey, error) {
	key, err := x509.ParsePKCS8PrivateKey(i.Key)
	if err != nil {
		return nil, err
	}
	ecdsaKey, ok := key.(*ecdsa.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("unexpected key type %T", key)
	}
	return ecdsaKey, nil
}

// certificate returns the node's TLS certificate.
func (i *identity) certificate() (*tls.Certificate, error) {
	key, err := i.privateKey()
	if err != nil {
		return nil, err
	}
	if len(i.Certificates) == 0 {
		return nil, errors.New("the certificate is missing")
	}
	leaf, err := x509.ParseCertificate(i.Certificates[0])
	if err != nil {
		return nil, err
	}
	if !key.PublicKey.Equal(leaf.PublicKey) {
		return nil, errors.New("the certificate does not match the key")
	}
	return &tls.Certificate{Certificate: i.Certificates, PrivateKey: key, Leaf: leaf}, nil
}

// renewAt returns the time at which a certificate is due for renewal.
func renewAt(certificate *tls.Certificate) time.Time {
	return certificate.Leaf.NotAfter.Add(pki.RenewAfter - pki.Lifetime)
}

// belongsTo reports whether the identity and the token belong to the same cluster.
func (i *identity) belongsTo(token pki.Token) bool {
	return slices.Contains(i.Authorities, token.Authority)
}
