package textfile

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestMarkSelectsTheEncoding(t *testing.T) {
	for content, want := range map[string]string{
		"":                         "",
		"é":                        "é",
		"\xe9":                     "\xe9",
		"a\x00b\x00":               "a\x00b\x00",
		"\xef\xbb\xbfé\xe9":        "é\xe9",
		"\xff\xfe\xe9\x00b\x00":    "éb",
		"\xfe\xff\x00\xe9\x00b":    "éb",
		"a\xef\xbb\xbfin the text": "a\ufeffin the text",
	} {
		streamed, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(content))))
		if got := Decode(content); got != want || string(streamed) != want || err != nil {
			t.Errorf("%q: decoded %q, read %q and %v, want %q", content, got, streamed, err, want)
		}
	}
}
