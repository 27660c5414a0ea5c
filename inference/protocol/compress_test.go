package protocol

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"errors"
	"io"
	"strings"
	"testing"
)

func TestRequestAndResponseCompression(t *testing.T) {
	m := houseModel(t)
	const records = 200
	body := `{"inputs":[{"name":"features","shape":[200,2],"datatype":"FP32","data":[` + strings.Repeat("3,75.5,", records-1) + `3,75.5]}]}`
	plain := respond(t, m, inferRequest(body)).Body
	for encoding, c := range map[string]struct {
		compress   func(io.Writer) io.WriteCloser
		decompress func(io.Reader) (io.ReadCloser, error)
		names      []string
	}{
		"gzip": {
			func(w io.Writer) io.WriteCloser { return gzip.NewWriter(w) },
			func(r io.Reader) (io.ReadCloser, error) { return gzip.NewReader(r) },
			[]string{"gzip", "x-gzip", "GZIP"},
		},
		"deflate": {func(w io.Writer) io.WriteCloser { return zlib.NewWriter(w) }, zlib.NewReader, []string{"deflate", " Deflate "}},
	} {
		var compressed bytes.Buffer
		w := c.compress(&compressed)
		if _, err := io.WriteString(w, body); err != nil || w.Close() != nil {
			t.Fatal(err)
		}
		for _, name := range c.names {
			r := inferRequest(compressed.String())
			r.Header.ContentEncoding, r.Header.AcceptEncoding = name, "br;q=1, "+strings.ToUpper(encoding)+"; q=0.5"
			a := respond(t, m, r)
			if a.Header.ContentEncoding != encoding || len(a.Body) >= len(plain) {
				t.Fatalf("%s: encoding %q, %d bytes of %d: %.100q", name, a.Header.ContentEncoding, len(a.Body), len(plain), a.Body)
			}
			content, err := c.decompress(bytes.NewReader(a.Body))
			if err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(content); err != nil || !bytes.Equal(got, plain) {
				t.Errorf("%s: %v, unexpected response: %.100q", name, err, got)
			}
		}
		r := inferRequest(compressed.String())
		r.Header.ContentEncoding = encoding
		statusErr := (*StatusError)(nil)
		if err := m.Decode(r, len(body)-1, new(Query)); !errors.As(err, &statusErr) || statusErr.Code != codeTooLarge {
			t.Errorf("%s: oversized body: %v", encoding, err)
		}
	}
	r := inferRequest(body)
	r.Header.ContentEncoding = "br"
	if a := respond(t, m, r); a.Code != codeUnsupported {
		t.Errorf("unsupported encoding: %d %s", a.Code, a.Body)
	}
}
