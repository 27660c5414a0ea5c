package enroll

import (
	"context"
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/security/pki"
)

func TestInvitations(t *testing.T) {
	authority, err := pki.NewAuthority("secret")
	if err != nil {
		t.Fatal(err)
	}
	token := pki.NewToken(authority.Digest())
	for addresses, want := range map[string][]string{
		"10.0.0.1:7070":     {"10.0.0.1:7070"},
		"10.0.0.1":          {"10.0.0.1:7070"},
		"[fd00::1]:80,host": {"[fd00::1]:80", "host:7070"},
		"[fd00::1]":         {"[fd00::1]:7070"},
	} {
		if read, err := ParseInvitation(token.String() + "@" + addresses + "\n"); err != nil || read.Token != token || !slices.Equal(read.Addresses, want) {
			t.Errorf("addresses %s: got %v, %v", addresses, read, err)
		}
	}
	for _, text := range []string{"", "10.0.0.1:7070", token.String(), token.String() + "@", "@10.0.0.1", token.String()[3:] + "@10.0.0.1"} {
		if read, err := ParseInvitation(text); err == nil {
			t.Errorf("ParseInvitation(%q) = %v, want an error", text, read)
		}
	}
}

func TestIdentityIsPersisted(t *testing.T) {
	authority, err := pki.NewAuthority("secret")
	if err != nil {
		t.Fatal(err)
	}
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	start := time.Now()
	chain, err := authority.Issue(key.Public(), pki.Identity{Role: pki.Node, Name: "host1"}, []string{"10.0.0.5"}, start)
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "deep", "identity")
	if found, err := readIdentity(dir); found != nil || err != nil {
		t.Errorf("identity before joining: got %v, %v; want nil", found, err)
	}
	original := &identity{Name: "host1", Key: encoded, Certificates: chain, Authorities: pki.Pins{authority.Digest()}, Coordinators: []string{"10.0.0.1:7070"}}
	if err := original.save(dir); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(filepath.Join(dir, identityFile)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("identity file: got %v, %v; want mode 0600", info, err)
	}
	stored, err := readIdentity(dir)
	if err != nil || stored.Name != "host1" || !stored.belongsTo(pki.NewToken(authority.Digest())) {
		t.Fatalf("readIdentity = %v, %v", stored, err)
	}
	certificate, err := stored.certificate()
	if err != nil {
		t.Fatal(err)
	}
	if at := renewAt(certificate).Sub(start); at < pki.RenewAfter-time.Minute || at > pki.RenewAfter {
		t.Errorf("renewal is due after %v", at)
	}
	if err := os.WriteFile(filepath.Join(dir, identityFile), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := readIdentity(dir); err == nil || !strings.Contains(err.Error(), "join again") {
		t.Errorf("a damaged identity: %v", err)
	}
}

func TestProbeReturnsNonce(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := StartProbeServer(listener)
	address := listener.Addr().String()
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	if nonce, err := Probe(t.Context(), dial, address); err != nil || nonce != server.Nonce {
		t.Errorf("Probe = %x, %v; want %x", nonce, err, server.Nonce)
	}
	server.Close()
	if _, err := Probe(t.Context(), dial, address); err == nil || err.Error() != "the connection was refused" {
		t.Errorf("Probe after Close: %v", err)
	}
}
