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

	"github.com/hashicorp/raft"

	"github.com/weir-ml/weir/coordinator/internal/keyring"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/test/memnet"
)

// Whoever writes to the log can run commands on every node.
func TestWhoMayWriteToTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		certs, err := keyring.NewCertificates("a", "", "", keyring.New("ours"), []string{"a"})
		if err != nil {
			t.Fatal(err)
		}
		c := New(Config{Dial: network.Dial}, nil, nil, nil, certs, nil, slog.New(slog.DiscardHandler))
		c.latch = newTLSLatch(raft.NewInmemStore())
		listener, err := network.Listen("a:2")
		if err != nil {
			t.Fatal(err)
		}
		door := c.newRaftListener(listener)
		defer door.Close()
		go func() { // ends with the listener
			for {
				conn, err := door.Accept()
				if err != nil {
					return
				}
				go func() { _, _ = io.Copy(conn, conn); conn.Close() }()
			}
		}()
		// answers reports whether somebody with this certificate is heard; nil is for nobody's, and clear for connections without TLS.
		answers := func(clear bool, own *tls.Certificate) bool {
			conn, err := network.Dial(t.Context(), "a:2")
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if !clear {
				pins, _ := c.certs.Keys.Pins()
				conn = tls.Client(conn, pins.Client(own, []string{raftProtocol}, pki.Coordinator))
			}
			return echoes(conn)
		}
		certificate := func(secret string, role pki.Role) *tls.Certificate {
			authority, err := pki.NewAuthority(secret)
			if err != nil {
				t.Fatal(err)
			}
			own, err := authority.Own(pki.Identity{Role: role, Name: "b"}, nil, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			return own
		}
		for name, test := range map[string]struct {
			clear bool
			own   *tls.Certificate
			want  bool
		}{
			"a coordinator":                    {false, certificate("ours", pki.Coordinator), true},
			"a node":                           {false, certificate("ours", pki.Node), false},
			"a coordinator of another cluster": {false, certificate("theirs", pki.Coordinator), false},
			"nobody":                           {false, nil, false},
			"an older coordinator":             {true, nil, true},
		} {
			if got := answers(test.clear, test.own); got != test.want {
				t.Errorf("%s is heard: %v", name, got)
			}
		}

		// The entry that puts today's rules into force ends what is open in clear, too.
		old, err := network.Dial(t.Context(), "a:2")
		if err != nil || !echoes(old) {
			t.Fatal("an older coordinator is not heard: ", err)
		}
		if err := c.latch.close(); err != nil {
			t.Fatal(err)
		}
		if echoes(old) || answers(true, nil) {
			t.Error("an older coordinator is heard after the seal was closed")
		}
		if !newTLSLatch(c.latch.stable).closed.Load() {
			t.Error("after a start the seal is open again")
		}
		conn, err := c.dialRaft(context.Background(), "a:2")
		if err != nil {
			t.Fatal("a coordinator of today: ", err)
		}
		conn.Close()
	})
}

func echoes(conn net.Conn) bool {
	answer := make([]byte, 1)
	_, err := conn.Write([]byte{1})
	if err == nil {
		_, err = io.ReadFull(conn, answer)
	}
	return err == nil && answer[0] == 1
}
