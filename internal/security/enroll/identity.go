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
	"github.com/weir-ml/weir/internal/security/pki"
)

// identityFile is in a folder that outlives the agent. Whoever can read it can say that he is this node.
const identityFile = "identity.json"

// identity is what a node keeps of the cluster that it has joined.
type identity struct {
	Name string `json:"name"`
	// Key is its own, as PKCS 8 in DER. It stays the same when the certificate is renewed, so an answer that is lost does no harm.
	Key          []byte   `json:"key"`
	Certificates [][]byte `json:"certificates"`
	Authorities  pki.Pins `json:"authorities"`
	Coordinators []string `json:"coordinators"`
}

// readIdentity returns nil if there is none in the folder.
func readIdentity(folder string) (*identity, error) {
	path := filepath.Join(folder, identityFile)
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

// save replaces the file whole.
func (i *identity) save(folder string) error {
	content, err := json.MarshalIndent(i, "", "  ")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return err
	}
	return atomicfile.Replace(filepath.Join(folder, identityFile), append(content, '\n'))
}

func (i *identity) privateKey() (*ecdsa.PrivateKey, error) {
	key, err := x509.ParsePKCS8PrivateKey(i.Key)
	if err != nil {
		return nil, err
	}
	own, ok := key.(*ecdsa.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("unexpected key type %T", key)
	}
	return own, nil
}

// certificate returns what a node shows of itself.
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

// renewAt returns when a node asks for its next certificate.
func renewAt(certificate *tls.Certificate) time.Time {
	return certificate.Leaf.NotAfter.Add(pki.RenewAfter - pki.Lifetime)
}

// belongsTo reports whether this is an identity in the cluster of a token.
func (i *identity) belongsTo(token pki.Token) bool {
	return slices.Contains(i.Authorities, token.Authority)
}
