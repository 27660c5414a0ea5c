package front

import (
	"context"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

func TestWatchdogRunsOnlyWhileThereAreConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{watchdog: newWatchdog()}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go s.watchdog.run(ctx, s)
		hasCurrentDate := func() bool { return s.watchdog.date.Load() == time.Now().UTC().Format(http.TimeFormat) }
		for range 2 {
			time.Sleep(time.Minute + time.Second/2)
			if hasCurrentDate() {
				t.Error("the watchdog runs without connections")
			}
			client, server := net.Pipe()
			conn, start := &fastConn{conn: server}, time.Now()
			conn.setPhase(phaseIdle)
			s.watchdog.add(conn)
			if !hasCurrentDate() {
				t.Errorf("the first response would have the date %v", s.watchdog.date.Load())
			}
			_ = client.SetReadDeadline(start.Add(2 * idleTimeout)) // fails only if the pipe is closed
			_, err := client.Read(make([]byte, 1))
			if elapsed := time.Since(start); elapsed < idleTimeout || elapsed > idleTimeout+2*watchInterval {
				t.Errorf("an idle connection ended after %v with %v, want %v", elapsed, err, idleTimeout)
			}
			s.watchdog.remove(conn)
		}
	})
}
