package pki

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"strings"
)

// Token opens a cluster to whoever has it: a person, a program, or a machine that joins. It is written AUTHORITY.ID.SECRET, so its holder can
// check that it talks to the right cluster before it says the secret.
type Token struct {
	Authority Digest
	// ID is what lists show of it.
	ID string
	// Secret is known to its holder alone; the cluster keeps Hash.
	Secret string
}

// ErrNoToken says that a text is not written as tokens are.
var ErrNoToken = errors.New("a token must have three parts separated by dots")

// NewToken makes one that nobody can guess.
func NewToken(authority Digest) Token {
	return Token{authority, strings.ToLower(rand.Text()[:8]), strings.ToLower(rand.Text())}
}

// ParseToken reads what String has written.
func ParseToken(text string) (Token, error) {
	parts := strings.Split(strings.TrimSpace(text), ".")
	if len(parts) != 3 || parts[1] == "" || parts[2] == "" {
		return Token{}, ErrNoToken
	}
	authority, err := ParseDigest(parts[0])
	return Token{authority, parts[1], parts[2]}, err
}

func (t Token) String() string { return string(t.Authority) + "." + t.ID + "." + t.Secret }

// Hash returns what a cluster keeps of the secret. It cannot be guessed, so no more than a digest is needed.
func (t Token) Hash() []byte {
	sum := sha256.Sum256([]byte(t.Secret))
	return sum[:]
}
