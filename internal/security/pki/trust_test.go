package pki_test

import (
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/weir-ml/weir/internal/security/pki"
)

func authority(t *testing.T, secret string) *pki.Authority {
	t.Helper()
	a, err := pki.NewAuthority(secret)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func own(t *testing.T, a *pki.Authority, role pki.Role, name string, at time.Time) *tls.Certificate {
	t.Helper()
	c, err := a.Own(pki.Identity{Role: role, Name: name}, []string{"10.0.0.1", "host1"}, at)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestTheAuthorityFollowsFromTheSecret(t *testing.T) {
	// The digest stands in tokens that people keep: it must never change for a secret.
	if got, want := authority(t, "correct horse").Digest(), pki.Digest("3u77le4epzp6ui25lxqjmpj6tnjlrlpb"); got != want {
		t.Errorf("the digest is %s, was %s", got, want)
	}
	if authority(t, "another").Digest() == authority(t, "correct horse").Digest() {
		t.Error("two secrets have the same authority")
	}
}

// meet connects a client to a server and returns whom each has met.
func meet(t *testing.T, server *tls.Config, client *tls.Config, pins pki.Pins) (caller pki.Identity, callerErr, clientErr error) {
	t.Helper()
	near, far := net.Pipe()
	defer near.Close()
	defer far.Close()
	ended := make(chan error, 1)
	go func() { ended <- tls.Client(near, client).Handshake(); near.Close() }()
	conn := tls.Server(far, server)
	if err := conn.Handshake(); err == nil {
		caller, callerErr = pins.Identify(conn.ConnectionState(), time.Now())
	}
	far.Close()
	return caller, callerErr, <-ended
}

func TestIdentities(t *testing.T) {
	now := time.Now()
	ours, theirs := authority(t, "ours"), authority(t, "theirs")
	pins := pki.Pins{ours.Digest()}
	as := func(c *tls.Certificate) *tls.Config {
		return pki.Server(func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c, nil }, nil)
	}
	leader := as(own(t, ours, pki.Coordinator, "c1", now))
	for name, test := range map[string]struct {
		server        *tls.Config
		own           *tls.Certificate
		met           pki.Identity
		stranger, end bool // the caller is one; the client ends the connection
	}{
		"a node":                        {server: leader, own: own(t, ours, pki.Node, "host1", now), met: pki.Identity{Role: pki.Node, Name: "host1"}},
		"an expired one":                {server: leader, own: own(t, ours, pki.Node, "host1", now.Add(-pki.Lifetime-time.Hour)), met: pki.Identity{Role: pki.Node, Name: "host1", Expired: true}},
		"somebody without certificate":  {server: leader, stranger: true},
		"a node of another cluster":     {server: leader, own: own(t, theirs, pki.Node, "host1", now), stranger: true},
		"a node in place of the leader": {server: as(own(t, ours, pki.Node, "host1", now)), end: true},
		"a leader of another cluster":   {server: as(own(t, theirs, pki.Coordinator, "c1", now)), end: true},
	} {
		t.Run(name, func(t *testing.T) {
			met, err, clientErr := meet(t, test.server, pins.Client(test.own, nil, pki.Coordinator), pins)
			if test.end {
				if !errors.Is(clientErr, pki.ErrStranger) {
					t.Errorf("the client has met a stranger and says %v", clientErr)
				}
				return
			}
			met.Key, met.Authority, met.Issued = "", "", time.Time{}
			if errors.Is(err, pki.ErrStranger) != test.stranger || met != test.met {
				t.Errorf("met %+v, %v", met, err)
			}
		})
	}
}

func TestTokens(t *testing.T) {
	token := pki.NewToken(authority(t, "ours").Digest())
	if read, err := pki.ParseToken(token.String() + "\n"); err != nil || read != token {
		t.Errorf("%s was read as %v, %v", token, read, err)
	}
	for _, text := range []string{"", "abc", "a.b.c", "..", token.String() + ".more", string(token.Authority) + "..x"} {
		if read, err := pki.ParseToken(text); err == nil {
			t.Errorf("%q was read as %v", text, read)
		}
	}
}

// successor returns the certificate of a node in a cluster whose authority was another one before.
func successor(t *testing.T, before, after *pki.Authority) *tls.Certificate {
	t.Helper()
	c := own(t, after, pki.Node, "host1", time.Now())
	chain, err := after.Vouch(c.Certificate, []*pki.Authority{after, before})
	if err != nil {
		t.Fatal(err)
	}
	c.Certificate = chain
	return c
}

func TestWhoeverTrustsAnEarlierAuthorityKnowsTheNext(t *testing.T) {
	before, after := authority(t, "before"), authority(t, "after")
	certificate := successor(t, before, after)
	server := pki.Server(func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate, nil }, nil)
	for _, test := range []struct {
		trusted *pki.Authority
		known   bool
	}{{before, true}, {after, true}, {authority(t, "another"), false}} {
		pins := pki.Pins{test.trusted.Digest()}
		if _, _, err := meet(t, server, pins.Client(nil, nil, pki.Node), pins); (err == nil) != test.known {
			t.Errorf("known: %v, want %v: %v", err == nil, test.known, err)
		}
	}
}
