package front

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/wait"
)

// watchInterval is the resolution of the fast path's timeouts.
const watchInterval = 100 * time.Millisecond

// watchdog enforces the timeouts of all fast-path connections, so that requests need no timers. It polls each
// connection's state and counts the intervals during which the state is unchanged.
type watchdog struct {
	date atomic.Value // cached value of the Date header

	// firstAdded is signaled when conns stops being empty.
	firstAdded chan struct{}

	mu    sync.Mutex // guards conns
	conns map[*fastConn]*observation
}

func newWatchdog() watchdog {
	return watchdog{firstAdded: make(chan struct{}, 1), conns: make(map[*fastConn]*observation)}
}

// observation records how long a connection has been in one state.
type observation struct {
	state uint64
	ticks time.Duration // number of intervals
}

func (w *watchdog) add(t *fastConn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.conns) == 0 {
		w.updateDate() // It is stale if run was suspended.
		wait.Notify(w.firstAdded)
	}
	w.conns[t] = new(observation)
}

func (w *watchdog) remove(t *fastConn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.conns, t)
}

func (w *watchdog) updateDate() { w.date.Store(time.Now().UTC().Format(http.TimeFormat)) }

// run polls all connections until ctx is done. It is suspended while there are none.
func (w *watchdog) run(ctx context.Context, s *Server) {
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	for wait.Tick(ctx, ticker.C) {
		w.updateDate()
		w.mu.Lock()
		for t, seen := range w.conns {
			if state := t.state.Load(); state != seen.state {
				seen.state, seen.ticks = state, 0
				continue
			}
			seen.ticks++
			s.enforceTimeout(t, phase(seen.state%uint64(numPhases)), seen.ticks*watchInterval)
		}
		isIdle := len(w.conns) == 0
		w.mu.Unlock()
		if isIdle {
			wait.Until(ctx, w.firstAdded, time.Time{})
			ticker.Reset(watchInterval)
		}
	}
}

// enforceTimeout aborts a connection's current phase if it has lasted too long or the client has disconnected.
func (s *Server) enforceTimeout(t *fastConn, current phase, elapsed time.Duration) {
	switch current {
	case phaseIdle:
		if elapsed > idleTimeout || (s.draining.Load() && elapsed > drainIdleTime) {
			_ = t.conn.Close() // No request is in flight.
		}
	case phaseReading:
		if elapsed > s.cfg.ReadTimeout {
			_ = t.conn.SetReadDeadline(time.Unix(1, 0)) // fails only if the connection is closed
		}
	case phaseHandling:
		if elapsed > s.cfg.ResponseTimeout {
			t.ctx.Load().Cancel(os.ErrDeadlineExceeded)
		} else if isDisconnected(t.conn) {
			t.ctx.Load().Cancel(context.Canceled)
		}
	case phaseWriting:
		if elapsed > s.cfg.ReadTimeout {
			_ = t.conn.Close() // The client is not reading.
		}
	}
}

// closeAll closes all connections and cancels their requests.
func (w *watchdog) closeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for t := range w.conns {
		_ = t.conn.Close() // best effort
		t.ctx.Load().Cancel(context.Canceled)
	}
}

// isDisconnected reports whether the client has closed the connection. It peeks at the socket and consumes no data.
func isDisconnected(conn net.Conn) bool {
	_, isTLS := conn.(*tls.Conn)
	sysConn, ok := socketOf(conn).(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := sysConn.SyscallConn()
	if err != nil {
		return true
	}
	disconnected := false
	err = raw.Control(func(fd uintptr) {
		next := make([]byte, len(tlsCloseNotify))
		n, _, err := unix.Recvfrom(int(fd), next, unix.MSG_PEEK|unix.MSG_DONTWAIT)
		disconnected = (n == 0 && err == nil) || (err != nil && !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR)) ||
			(isTLS && bytes.Equal(next, tlsCloseNotify))
	})
	return disconnected || err != nil
}

// tlsCloseNotify is the header of a TLS 1.3 close_notify record: 19 encrypted bytes, made up of a 2-byte alert, the
// content type and the authentication tag. No request is that short.
var tlsCloseNotify = []byte{23, 3, 3, 0, 19}

// socketOf unwraps conn down to the network connection.
func socketOf(conn net.Conn) net.Conn {
	for {
		switch c := conn.(type) {
		case *tls.Conn:
			conn = c.NetConn()
		case *handoffConn:
			conn = c.Conn
		default:
			return conn
		}
	}
}
