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
	for places, want := range map[string][]string{
		"10.0.0.1:7070":     {"10.0.0.1:7070"},
		"10.0.0.1":          {"10.0.0.1:7070"},
		"[fd00::1]:80,host": {"[fd00::1]:80", "host:7070"},
		"[fd00::1]":         {"[fd00::1]:7070"},
	} {
		if read, err := ParseInvitation(token.String() + "@" + places + "\n"); err != nil || read.Token != token || !slices.Equal(read.Addresses, want) {
			t.Errorf("%s is %v, %v", places, read, err)
		}
	}
	for _, text := range []string{"", "10.0.0.1:7070", token.String(), token.String() + "@", "@10.0.0.1", token.String()[3:] + "@10.0.0.1"} {
		if read, err := ParseInvitation(text); err == nil {
			t.Errorf("%q is %v", text, read)
		}
	}
}

func TestANodeKeepsWhoItIs(t *testing.T) {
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
	begun := time.Now()
	chain, err := authority.Issue(key.Public(), pki.Identity{Role: pki.Node, Name: "host1"}, []string{"10.0.0.5"}, begun)
	if err != nil {
		t.Fatal(err)
	}
	folder := filepath.Join(t.TempDir(), "deep", "identity")
	if found, err := readIdentity(folder); found != nil || err != nil {
		t.Errorf("a machine that has never joined is %v, %v", found, err)
	}
	before := &identity{Name: "host1", Key: encoded, Certificates: chain, Authorities: pki.Pins{authority.Digest()}, Coordinators: []string{"10.0.0.1:7070"}}
	if err := before.save(folder); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(filepath.Join(folder, identityFile)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("others may read the key: %v, %v", info, err)
	}
	known, err := readIdentity(folder)
	if err != nil || known.Name != "host1" || !known.belongsTo(pki.NewToken(authority.Digest())) {
		t.Fatalf("it is %v, %v", known, err)
	}
	certificate, err := known.certificate()
	if err != nil {
		t.Fatal(err)
	}
	if at := renewAt(certificate).Sub(begun); at < pki.RenewAfter-time.Minute || at > pki.RenewAfter {
		t.Errorf("it is renewed after %v", at)
	}
	if err := os.WriteFile(filepath.Join(folder, identityFile), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := readIdentity(folder); err == nil || !strings.Contains(err.Error(), "join again") {
		t.Errorf("a damaged identity: %v", err)
	}
}

func TestADoorSaysItsNumber(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	door := OpenDoor(listener)
	address := listener.Addr().String()
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	if number, err := Knock(t.Context(), dial, address); err != nil || number != door.Number {
		t.Errorf("read %x, %v, and it says %x", number, err, door.Number)
	}
	door.Close()
	if _, err := Knock(t.Context(), dial, address); err == nil || err.Error() != "the connection was refused" {
		t.Errorf("a closed door: %v", err)
	}
}
