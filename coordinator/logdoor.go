package coordinator

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/weir-ml/weir/coordinator/state"
	"github.com/weir-ml/weir/internal/security/pki"
)

// Whoever writes to the log decides everything, so its port takes coordinators alone, and knows them by their certificates. Earlier releases
// have none: in a cluster of theirs the port takes connections in clear, too, until all coordinators know the rules of today. The entry that
// puts these into force ends such connections, and from then on this coordinator remembers that it is sealed.

// logProtocol keeps connections for the log apart from those for people.
const logProtocol = "weir-log"

// sealedKey is that of the storage of votes under which a sealed coordinator remembers it: after a start it would else have to read the
// log first.
var sealedKey = []byte("weir sealed")

// seal is closed for good.
type seal struct {
	closed atomic.Bool
	stable raft.StableStore

	mu    sync.Mutex            // guards clear
	clear map[net.Conn]struct{} // connections without TLS
}

func newSeal(stable raft.StableStore) *seal {
	s := &seal{stable: stable, clear: make(map[net.Conn]struct{})}
	value, err := stable.Get(sealedKey) // a missing one is an error, too
	s.closed.Store(err == nil && len(value) > 0)
	return s
}

// close ends connections in clear, and refuses new ones.
func (s *seal) close() error {
	if s.closed.Swap(true) {
		return nil
	}
	s.mu.Lock()
	for conn := range s.clear {
		_ = conn.Close() // raft opens it anew
	}
	clear(s.clear)
	s.mu.Unlock()
	return s.stable.Set(sealedKey, []byte{1})
}

// take lets a connection in clear live until the seal is closed, and reports whether it may.
func (s *seal) take(conn net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed.Load() {
		return false
	}
	s.clear[conn] = struct{}{}
	return true
}

func (s *seal) forget(conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.clear, conn)
}

// mayBeOlder reports whether other coordinators may be of a release without certificates.
func (c *Coordinator) mayBeOlder() bool { return c.seal != nil && !c.seal.closed.Load() }

// closeSeal does so if the rules of today are in force.
func (c *Coordinator) closeSeal() error {
	if !c.has(state.RuleTLS) {
		return nil
	}
	return c.seal.close()
}

// dialLog connects to the log of another coordinator.
func (c *Coordinator) dialLog(ctx context.Context, address string) (net.Conn, error) {
	conn, err := pki.Dialer{
		Keys: c.papers.keys, Protocols: []string{logProtocol}, Everywhere: true, Older: c.mayBeOlder, Dial: c.network.Dial,
	}.Connect(ctx, address)
	if err != nil {
		return nil, err
	}
	if _, secured := conn.(*tls.Conn); secured {
		return conn, nil
	}
	if !c.seal.take(conn) {
		return nil, errors.Join(errors.New("the Raft port now requires TLS"), conn.Close())
	}
	return &clearConn{conn, conn, c.seal}, nil
}

// clearConn leaves the list of its seal when it is closed.
type clearConn struct {
	net.Conn
	listed net.Conn
	seal   *seal
}

func (c *clearConn) Close() error {
	c.seal.forget(c.listed)
	return c.Conn.Close()
}

// newLogDoor returns the listener for the logs of other coordinators.
func (c *Coordinator) newLogDoor(listener net.Listener) net.Listener {
	door := &pki.Listener{Listener: listener, TLS: pki.Server(c.papers.show, []string{logProtocol}), Admit: c.admitToLog}
	return clearListener{door, c.seal}
}

// admitToLog returns an error for those who are no coordinators of this cluster.
func (c *Coordinator) admitToLog(conn *pki.Conn) error {
	err := pki.ErrStranger
	if state := conn.State(); state != nil {
		var who pki.Identity
		if who, err = c.papers.pins().Identify(*state, time.Now()); err == nil && (who.Role != pki.Coordinator || who.Expired) {
			err = pki.ErrStranger
		}
	} else if c.seal.take(conn.Conn) {
		err = nil
	}
	if err != nil {
		c.logger.Debug("connection to the Raft port rejected", "from", conn.RemoteAddr().String(), "error", err)
	}
	return err
}

// clearListener lets its connections leave the list of the seal when they are closed.
type clearListener struct {
	net.Listener
	seal *seal
}

func (l clearListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &clearConn{conn, conn.(*pki.Conn).Conn, l.seal}, nil
}
