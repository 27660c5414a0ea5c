package pki

import (
	"crypto/tls"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"sync"
)

// KeyPair is a certificate and its key in PEM files, which it reloads when they change. While the files are unusable, as
// when only one of them has been replaced, the previous certificate stays in use. It is safe for concurrent use.
type KeyPair struct {
	paths      [2]string // certificate and key
	isOptional bool
	logger     *slog.Logger

	mu     sync.Mutex     // guards the fields below
	read   [2]fs.FileInfo // the files as last read; nil for one that was missing
	err    error          // the error of the last read
	loaded *tls.Certificate
}

// OpenKeyPair loads a certificate that must exist. Its Certificate method never returns nil, even if the files are
// removed. The logger gets a warning for each unusable version of the files.
func OpenKeyPair(certFile, keyFile string, logger *slog.Logger) (*KeyPair, error) {
	p := &KeyPair{paths: [2]string{certFile, keyFile}, logger: logger}
	p.reload()
	if p.err != nil {
		return nil, p.err
	}
	return p, nil
}

// OptionalKeyPair is like OpenKeyPair for a certificate that may be added and removed at any time. Removing certFile
// withdraws the certificate. If certFile is a symbolic link, removing its target does not.
func OptionalKeyPair(certFile, keyFile string, logger *slog.Logger) *KeyPair {
	return &KeyPair{paths: [2]string{certFile, keyFile}, isOptional: true, logger: logger}
}

// Certificate returns the current certificate, or nil if there is none. Each call checks the files.
func (p *KeyPair) Certificate() *tls.Certificate {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isOptional {
		if _, err := os.Lstat(p.paths[0]); errors.Is(err, fs.ErrNotExist) {
			p.read, p.loaded = [2]fs.FileInfo{}, nil
			return nil
		}
	}
	if changed := p.reload(); changed && p.err != nil {
		p.logger.Warn("cannot load a certificate; keeping the previous one", "file", p.paths[0], "error", p.err)
	}
	return p.loaded
}

// ForHost returns the current certificate if it is valid for host, and nil otherwise.
func (p *KeyPair) ForHost(host string) *tls.Certificate {
	if host == "" {
		return nil
	}
	if c := p.Certificate(); c != nil && c.Leaf.VerifyHostname(host) == nil {
		return c
	}
	return nil
}

// reload reads the files unless they are loaded already, and reports whether they have changed. It retries unchanged
// files after an error, because correcting their permissions does not count as a change.
func (p *KeyPair) reload() (changed bool) {
	for i, path := range p.paths {
		info, _ := os.Stat(path) // Loading reports the error.
		changed = changed || !isUnchanged(p.read[i], info)
		p.read[i] = info
	}
	if changed || p.loaded == nil || p.err != nil {
		var pair tls.Certificate
		if pair, p.err = tls.LoadX509KeyPair(p.paths[0], p.paths[1]); p.err == nil {
			p.loaded = &pair
		}
	}
	return changed
}

// isUnchanged reports whether a and b describe the same version of a file. nil stands for a missing file.
func isUnchanged(a, b fs.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}
