package cli

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

func TestBundledRootsAreSkippedOnlyIfTheSystemHasRoots(t *testing.T) {
	dir := t.TempDir()
	write := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	var roots []byte
	for root := range bundle.Roots() {
		roots = append(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
	}
	valid, empty, missing := write("valid", roots), write("empty", nil), filepath.Join(dir, "missing")
	invalid := write("invalid", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: []byte("invalid")}))
	for name, c := range map[string]struct {
		files           []string
		variable, debug string
		want            bool
	}{
		"a bundle":                         {files: []string{valid}, want: true},
		"a bundle in the second location":  {files: []string{missing, valid}, want: true},
		"no bundle":                        {files: []string{missing}},
		"an empty bundle hides the next":   {files: []string{empty, valid}},
		"an invalid certificate":           {files: []string{invalid}},
		"a directory":                      {files: []string{dir}},
		"SSL_CERT_FILE":                    {files: []string{missing}, variable: valid, want: true},
		"SSL_CERT_FILE hides the system's": {files: []string{valid}, variable: missing},
		"GODEBUG forces the fallback":      {files: []string{valid}, debug: "x509usefallbackroots=1"},
	} {
		t.Setenv("SSL_CERT_FILE", c.variable)
		t.Setenv("GODEBUG", c.debug)
		if got := usesSystemRoots(c.files); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
