package redact_test

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/security/redact"
)

const token = "hf_AbCdEfGhIjKlMnOp+/=q"

func TestSecretIsRedactedInAllEncodings(t *testing.T) {
	r := redact.New([]byte(token), []byte("first line of a key\nsecond line of a key\n"))
	for name, test := range map[string]struct{ input, want string }{
		"verbatim":                        {"token=" + token + ".", "token=***."},
		"twice":                           {token + token, "***"},
		"over two lines":                  {"x " + token[:9] + "\n" + token[9:] + " y\n", "x ***\n*** y\n"},
		"as base64":                       {base64.StdEncoding.EncodeToString([]byte("user:" + token + "!")), "dXNlcjp***SE="},
		"in a URL":                        {"https://x:" + url.QueryEscape(token) + "@host", "https://x:***@host"},
		"as hexadecimal digits":           {hex.EncodeToString([]byte(token)), "***"},
		"one line of a multiline secret":  {"> second line of a key <", "> *** <"},
		"in JSON":                         {`"first line of a key\nsecond line of a key"`, `"***"`},
		"only a prefix":                   {token[:len(token)-1], token[:len(token)-1]},
		"no secret":                       {"épées\r\n\r\n", "épées\r\n\r\n"},
		"after partial matches":           {"hf_hf_" + token, "hf_hf_***"},
		"a short prefix before a newline": {"hf_\nAbCd", "hf_\nAbCd"},
	} {
		t.Run(name, func(t *testing.T) {
			if got := r.Text(test.input); got != test.want {
				t.Errorf("%q became %q, want %q", test.input, got, test.want)
			}
		})
	}
}

func TestShortSecretIsIgnored(t *testing.T) {
	if r := redact.New([]byte("abc"), nil); r != nil || r.Text("abc") != "abc" {
		t.Error("a secret below the minimum length was redacted")
	}
}

// The output does not depend on how the input is split into writes, and input without secrets is unchanged.
func TestWritesOfAnySize(t *testing.T) {
	seed := rand.Uint64()
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 2000 {
		letters := func(n int) string {
			text := make([]byte, n)
			for i := range text {
				text[i] = "ab\n"[rng.IntN(3)]
			}
			return string(text)
		}
		secret, text := strings.ReplaceAll(letters(4+rng.IntN(5)), "\n", "a"), letters(rng.IntN(60))
		r := redact.New([]byte(secret))
		var chunked bytes.Buffer
		w := r.Writer(&chunked)
		for rest := text; rest != ""; {
			n := 1 + rng.IntN(len(rest))
			fmt.Fprint(w, rest[:n])
			rest = rest[n:]
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		if chunked.String() != r.Text(text) {
			t.Fatalf("seed %d: redacting %q with secret %q: got %q in pieces and %q in one write", seed, text, secret, chunked.String(), r.Text(text))
		}
		if !strings.Contains(strings.ReplaceAll(text, "\n", ""), secret) && chunked.String() != text {
			t.Fatalf("seed %d: %q has no %q and became %q", seed, text, secret, chunked.String())
		}
		if strings.Contains(chunked.String(), secret) {
			t.Fatalf("seed %d: %q still has %q: %q", seed, text, secret, chunked.String())
		}
	}
}

func BenchmarkWriter(b *testing.B) {
	line := []byte(strings.Repeat("step 100 loss 0.125 accuracy 0.97, and so on for a while\n", 1000))
	w := redact.New([]byte(token), []byte("another-secret")).Writer(io.Discard)
	b.SetBytes(int64(len(line)))
	for b.Loop() {
		_, _ = w.Write(line)
	}
}
