package pki_test

import (
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/security/pki"
)

func newAuthority(t *testing.T, secret string) *pki.Authority {
	t.Helper()
	a, err := pki.NewAuthority(secret)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func issueCert(t *testing.T, a *pki.Authority, role pki.Role, name string, at time.Time) *tls.Certificate {
	t.Helper()
	c, err := a.IssueWithKey(pki.Identity{Role: role, Name: name}, []string{"10.0.0.1", "host1"}, at)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestAuthorityIsDerivedFromSecret(t *testing.T) {
	// The digest is part of stored tokens, so it must never change for a given secret.
	if got, want := newAuthority(t, "correct horse").Digest(), pki.Digest("3u77le4epzp6ui25lxqjmpj6tnjlrlpb"); got != want {
		t.Errorf("got digest %s, want %s", got, want)
	}
	if newAuthority(t, "another").Digest() == newAuthority(t, "correct horse").Digest() {
		t.Error("two secrets have the same authority")
	}
}

// handshake connects a client to a server, and returns the client's identity as seen by the server and the errors of
// both sides.
func handshake(t *testing.T, server *tls.Config, client *tls.Config, pins pki.Pins) (caller pki.Identity, callerErr, clientErr error) {
	t.Helper()
	local, remote := net.Pipe()
	defer local.Close()
	defer remote.Close()
	done := make(chan error, 1)
	go func() { done <- tls.Client(local, client).Handshake(); local.Close() }()
	conn := tls.Server(remote, server)
	if err := conn.Handshake(); err == nil {
		caller, callerErr = pins.Identify(conn.ConnectionState(), time.Now())
	}
	remote.Close()
	return caller, callerErr, <-done
}

func TestIdentities(t *testing.T) {
	now := time.Now()
	ours, theirs := newAuthority(t, "ours"), newAuthority(t, "theirs")
	pins := pki.Pins{ours.Digest()}
	as := func(c *tls.Certificate) *tls.Config {
		return pki.Server(func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c, nil }, nil)
	}
	leader := as(issueCert(t, ours, pki.Coordinator, "c1", now))
	for name, test := range map[string]struct {
		server              *tls.Config
		cert                *tls.Certificate
		want                pki.Identity
		untrusted, rejected bool // the server does not trust the client; the client rejects the server
	}{
		"a node":                        {server: leader, cert: issueCert(t, ours, pki.Node, "host1", now), want: pki.Identity{Role: pki.Node, Name: "host1"}},
		"an expired certificate":        {server: leader, cert: issueCert(t, ours, pki.Node, "host1", now.Add(-pki.Lifetime-time.Hour)), want: pki.Identity{Role: pki.Node, Name: "host1", Expired: true}},
		"no client certificate":         {server: leader, untrusted: true},
		"a node of another cluster":     {server: leader, cert: issueCert(t, theirs, pki.Node, "host1", now), untrusted: true},
		"a node in place of the leader": {server: as(issueCert(t, ours, pki.Node, "host1", now)), rejected: true},
		"a leader of another cluster":   {server: as(issueCert(t, theirs, pki.Coordinator, "c1", now)), rejected: true},
	} {
		t.Run(name, func(t *testing.T) {
			identity, err, clientErr := handshake(t, test.server, pins.Client(test.cert, nil, pki.Coordinator), pins)
			if test.rejected {
				if !errors.Is(clientErr, pki.ErrUntrusted) {
					t.Errorf("client error: got %v, want ErrUntrusted", clientErr)
				}
				return
			}
			identity.Key, identity.Authority, identity.Issued = "", "", time.Time{}
			if errors.Is(err, pki.ErrUntrusted) != test.untrusted || identity != test.want {
				t.Errorf("got identity %+v, %v", identity, err)
			}
		})
	}
}

func TestTokens(t *testing.T) {
	token := pki.NewToken(newAuthority(t, "ours").Digest())
	if read, err := pki.ParseToken(token.String() + "\n"); err != nil || read != token {
		t.Errorf("%s was read as %v, %v", token, read, err)
	}
	if read, err := pki.ParseToken(token.String() + "@10.0.0.1:7070,host:7070"); err != nil || read != token {
		t.Errorf("%s with addresses was read as %v, %v", token, read, err)
	}
	for _, text := range []string{"", "abc", "a.b.c", "..", token.String() + ".more", string(token.Authority) + "..x"} {
		if read, err := pki.ParseToken(text); err == nil {
			t.Errorf("%q was read as %v", text, read)
		}
	}
}

// crossSignedCert returns a node certificate issued after the CA was rotated from oldCA to newCA.
func crossSignedCert(t *testing.T, oldCA, newCA *pki.Authority) *tls.Certificate {
	t.Helper()
	c := issueCert(t, newCA, pki.Node, "host1", time.Now())
	chain, err := newCA.CrossSign(c.Certificate, []*pki.Authority{newCA, oldCA})
	if err != nil {
		t.Fatal(err)
	}
	c.Certificate = chain
	return c
}

func TestCrossSignedChainIsTrustedByEarlierAuthority(t *testing.T) {
	before, after := newAuthority(t, "before"), newAuthority(t, "after")
	certificate := crossSignedCert(t, before, after)
	server := pki.Server(func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate, nil }, nil)
	for _, test := range []struct {
		trusted *pki.Authority
		known   bool
	}{{before, true}, {after, true}, {newAuthority(t, "another"), false}} {
		pins := pki.Pins{test.trusted.Digest()}
		if _, _, err := handshake(t, server, pins.Client(nil, nil, pki.Node), pins); (err == nil) != test.known {
			t.Errorf("trusted: got %v, want %v: %v", err == nil, test.known, err)
		}
	}
}
