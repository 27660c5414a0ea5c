package paramserver

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-ml/weir/internal/transport"
	"github.com/weir-ml/weir/internal/transport/linkfail"
	"github.com/weir-ml/weir/internal/wait"
)

// abandonAfter is the silence after which a worker reconnects to a server, and sends its requests again.
const abandonAfter = 2 * transport.IdleTimeout

var (
	errSilent = fmt.Errorf("no response for %v", abandonAfter)
	// errRelaySilent reports an unresponsive relay. It does not imply that the server behind the relay has failed.
	errRelaySilent = errors.New("the node's relay does not respond")
)

// patience is the policy for handling a silent connection.
type patience struct {
	// isWaiting reports whether this process is waiting for the peer.
	isWaiting func() bool
	// report is called repeatedly while the peer is silent.
	report func(silence time.Duration)
	// limit is the silence after which the connection is closed with limitErr; 0 means never.
	limit    time.Duration
	limitErr error
}

// watchdog limits how long a connection may be silent. It does not limit the duration of a transfer (W9).
type watchdog struct {
	stop      func()
	isSilent  atomic.Bool // the silence is long enough to be reported
	abandoned atomic.Pointer[error]
}

// startWatchdog watches a connection until ctx is done or stop is called.
func startWatchdog(ctx context.Context, conn *transport.ClientConn, p patience) *watchdog {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	w := &watchdog{stop: func() {
		cancel()
		running.Wait()
	}}
	running.Go(func() { w.run(ctx, conn, p) })
	return w
}

func (w *watchdog) run(ctx context.Context, conn *transport.ClientConn, p patience) {
	var silence linkfail.Silence
	for wait.Sleep(ctx, linkfail.Interval) {
		if !p.isWaiting() {
			silence = linkfail.Silence{}
			continue
		}
		duration, report := silence.Observe(conn.Activity())
		w.isSilent.Store(duration >= linkfail.ReportAfter)
		if p.limit > 0 && duration >= p.limit {
			w.abandoned.Store(&p.limitErr)
			_ = conn.Close() // The blocked reader or writer fails, and asks explain for the reason.
			return
		}
		if report {
			p.report(duration)
		}
	}
}

// explain returns the reason for which the watchdog has closed the connection, and otherwise err. w may be nil.
func (w *watchdog) explain(err error) error {
	if w != nil && w.abandoned.Load() != nil {
		return *w.abandoned.Load()
	}
	return err
}

// patience returns the silence policy for a worker's connection to a server or a relay.
func (p *peer) patience() patience {
	server := p.server.GetTaskId()
	result := patience{
		isWaiting: func() bool { return p.waits.Load() > 0 },
		report:    func(silence time.Duration) { p.cfg.Accuse(server, fmt.Sprintf("no response for %v", silence)) },
		limit:     abandonAfter, limitErr: errSilent,
	}
	if p.via != "" { // Abandon a relay sooner, because connecting directly costs only one more push.
		result.limit, result.limitErr = linkfail.ReportAfter, errRelaySilent
	}
	return result
}
