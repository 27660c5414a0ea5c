package pki_test

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/security/pki"
)

func TestKeyPairFollowsItsFiles(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	authority, encoded := newAuthority(t, "secret"), map[string][]byte{}
	for _, host := range []string{"old.example", "new.example"} {
		c, err := authority.IssueWithKey(pki.Identity{Role: pki.Coordinator, Name: "a"}, []string{host}, time.Now())
		must(err)
		encoded[host], err = pki.Encode(c)
		must(err)
	}
	dir := t.TempDir()
	certFile, keyFile, link := filepath.Join(dir, "cert"), filepath.Join(dir, "key"), filepath.Join(dir, "link")
	// All versions have the same modification time, as files that were copied with their times may have.
	write := func(path, host string) {
		must(os.WriteFile(path+".new", encoded[host], 0o600))
		must(os.Chtimes(path+".new", time.Time{}, time.Unix(1e9, 0)))
		must(os.Rename(path+".new", path))
	}
	var log strings.Builder
	optional := pki.OptionalKeyPair(link, keyFile, slog.New(slog.NewTextHandler(&log, nil)))
	discard := slog.New(slog.DiscardHandler)
	if _, err := pki.OpenKeyPair(link, keyFile, discard); !errors.Is(err, fs.ErrNotExist) || optional.Certificate() != nil {
		t.Fatalf("without files: error %v, optional certificate %v", err, optional.Certificate())
	}
	write(certFile, "old.example")
	write(keyFile, "old.example")
	must(os.Symlink(certFile, link))
	required, err := pki.OpenKeyPair(link, keyFile, discard)
	must(err)
	if first := required.Certificate(); first != required.Certificate() {
		t.Error("unchanged files were loaded again")
	}

	for _, step := range []struct {
		name               string
		change             func()
		required, optional string // the host that each serves
		warnings           int    // so far
	}{
		{"first version", func() {}, "old.example", "old.example", 0},
		{"certificate without its key", func() { write(certFile, "new.example") }, "old.example", "old.example", 1},
		{"key follows", func() { write(keyFile, "new.example") }, "new.example", "new.example", 1},
		{"target of the link removed", func() { must(os.Remove(certFile)) }, "new.example", "new.example", 2},
		{"link removed", func() { must(os.Remove(link)) }, "new.example", "", 2},
		{"withdrawn certificate does not return", func() { write(link, "old.example") }, "new.example", "", 3},
		{"usable again", func() { write(keyFile, "old.example") }, "old.example", "old.example", 3},
	} {
		step.change()
		for _, host := range []string{"old.example", "new.example"} {
			if got := required.ForHost(host) != nil; got != (host == step.required) {
				t.Errorf("%s: the required pair serves %s: %t", step.name, host, got)
			}
			if got := optional.ForHost(host) != nil; got != (host == step.optional) {
				t.Errorf("%s: the optional pair serves %s: %t", step.name, host, got)
			}
		}
		if got := strings.Count(log.String(), "\n"); got != step.warnings {
			t.Errorf("%s: %d warnings, want %d", step.name, got, step.warnings)
		}
	}
}
