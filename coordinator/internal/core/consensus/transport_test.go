package consensus

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/coordinator/internal/core/changefeed"
	"github.com/weir-ml/weir/coordinator/internal/core/fsm"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// Write access to the Raft log would allow running commands on every node.
func TestRaftPortAcceptsOnlyCoordinators(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		certs, err := keyring.NewCertificates("a", "", "", keyring.New("ours"), []string{"a"}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		c := New(Config{Dial: network.Dial}, nil, fsm.New(changefeed.New(), nil), nil, certs, nil, slog.New(slog.DiscardHandler))
		listener, err := network.Listen("a:2")
		if err != nil {
			t.Fatal(err)
		}
		tlsListener := c.newRaftListener(listener)
		defer tlsListener.Close()
		go func() { // ends with the listener
			for {
				conn, err := tlsListener.Accept()
				if err != nil {
					return
				}
				go func() { _, _ = io.Copy(conn, conn); conn.Close() }()
			}
		}()
		// isAccepted reports whether the listener accepts a client with this certificate, which may be nil.
		isAccepted := func(plaintext bool, cert *tls.Certificate) bool {
			conn, err := network.Dial(t.Context(), "a:2")
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if !plaintext {
				pins, _ := c.certs.Keys.Pins()
				conn = tls.Client(conn, pins.Client(cert, []string{raftProtocol}, pki.Coordinator))
			}
			return canEcho(conn)
		}
		certificate := func(secret string, role pki.Role) *tls.Certificate {
			authority, err := pki.NewAuthority(secret)
			if err != nil {
				t.Fatal(err)
			}
			cert, err := authority.IssueWithKey(pki.Identity{Role: role, Name: "b"}, nil, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			return cert
		}
		for name, test := range map[string]struct {
			plaintext bool
			cert      *tls.Certificate
			want      bool
		}{
			"a coordinator":                    {false, certificate("ours", pki.Coordinator), true},
			"a node":                           {false, certificate("ours", pki.Node), false},
			"a coordinator of another cluster": {false, certificate("theirs", pki.Coordinator), false},
			"no certificate":                   {false, nil, false},
			"plaintext":                        {true, nil, false},
		} {
			if got := isAccepted(test.plaintext, test.cert); got != test.want {
				t.Errorf("%s: accepted is %v", name, got)
			}
		}

		conn, err := c.dialRaft(context.Background(), "a:2")
		if err != nil {
			t.Fatal("dial with TLS: ", err)
		}
		conn.Close()
	})
}

func canEcho(conn net.Conn) bool {
	reply := make([]byte, 1)
	_, err := conn.Write([]byte{1})
	if err == nil {
		_, err = io.ReadFull(conn, reply)
	}
	return err == nil && reply[0] == 1
}
