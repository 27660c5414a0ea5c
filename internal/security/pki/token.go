package pki

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"strings"
)

// Token is a bearer credential for a user, a program or a joining machine. Its format is AUTHORITY.ID.SECRET, which
// lets the holder verify the cluster before sending the secret.
type Token struct {
	Authority Digest
	// ID is the public identifier shown in token lists.
	ID string
	// Secret is known only to the holder; the cluster stores Hash.
	Secret string
}

// ErrNoToken is returned for a string that does not have the format of a token.
var ErrNoToken = errors.New("a token must have three parts separated by dots")

// NewToken returns a new random token.
func NewToken(authority Digest) Token {
	return Token{authority, strings.ToLower(rand.Text()[:8]), strings.ToLower(rand.Text())}
}

// ParseToken parses the output of Token.String. It ignores a suffix "@ADDRESSES", because commands print tokens with one
// and users copy them whole.
func ParseToken(text string) (Token, error) {
	text, _, _ = strings.Cut(text, "@")
	parts := strings.Split(strings.TrimSpace(text), ".")
	if len(parts) != 3 || parts[1] == "" || parts[2] == "" {
		return Token{}, ErrNoToken
	}
	authority, err := ParseDigest(parts[0])
	return Token{authority, parts[1], parts[2]}, err
}

func (t Token) String() string { return string(t.Authority) + "." + t.ID + "." + t.Secret }

// Hash returns the hash of the secret that the cluster stores. The secret is random, so it needs no salt or key
// stretching.
func (t Token) Hash() []byte {
	sum := sha256.Sum256([]byte(t.Secret))
	return sum[:]
}
