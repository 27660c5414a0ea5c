package canonical

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// The digest was computed with the module unicodedata of Python 3.12, which has Unicode 15.0.
func TestEveryCharacterIsTreatedAsInUnicode15(t *testing.T) {
	const want = "8b31c5bd01dea1b531240be5307e9f92f0092f2657f281813b123da72a0fcc88"
	digest := sha256.New()
	for r := rune(utf8.RuneSelf); r <= unicode.MaxRune; r++ {
		if !utf8.ValidRune(r) {
			continue
		}
		words := strings.Join(slices.Collect(Words("a"+string(r)+"b")), " ")
		text := "a" + string(r) + string(r) + "\u0323b"
		fmt.Fprintf(digest, "%s|%s|%s|%v\n", words, Normalize(norm.NFC, text), Normalize(norm.NFD, text), isCurrency(r))
	}
	if got := fmt.Sprintf("%x", digest.Sum(nil)); got != want {
		t.Errorf("the digest is %s; Go's tables for Unicode %s would change the features of stored models", got, unicode.Version)
	}
}
