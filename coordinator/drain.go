package coordinator

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"time"
)

// Weir's gRPC clients retry a call that a shutdown interrupts, but an HTTP client might not. Also, if the server closes a
// connection just as a client sends a request, the client cannot know whether the request took effect. A stopping
// coordinator therefore keeps serving HTTP while requests arrive, and closes each connection after its response.
const (
	// quietPeriod is how long after the last request the connections are considered unused.
	quietPeriod = 500 * time.Millisecond
	// acceptTimeout bounds the wait for a quiet period, and drainTimeout the whole drain.
	acceptTimeout = 2 * time.Second
	drainTimeout  = 5 * time.Second
)

// drainer is an HTTP handler that lets its server stop without failing requests.
type drainer struct {
	next     http.Handler
	stopping <-chan struct{}

	mu           sync.Mutex // guards lastActivity
	lastActivity time.Time  // the start or end of a request
}

// newDrainer returns a drainer for a server that starts to stop when ctx is canceled.
func newDrainer(ctx context.Context, next http.Handler) *drainer {
	return &drainer{next: next, stopping: ctx.Done()}
}

func (d *drainer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	select {
	case <-d.stopping:
		w.Header().Set("Connection", "close")
	default:
	}
	if strings.Contains(r.Header.Get("Accept"), "text/event-stream") { // An event stream may never end, and its client reconnects.
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		go func() { // exits with the request
			select {
			case <-d.stopping:
				cancel()
			case <-ctx.Done():
			}
		}()
		d.next.ServeHTTP(w, r.WithContext(ctx))
		return
	}
	d.noteActivity()
	defer d.noteActivity()
	d.next.ServeHTTP(w, r)
}

func (d *drainer) noteActivity() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastActivity = time.Now()
}

func (d *drainer) untilQuiet() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Until(d.lastActivity.Add(quietPeriod))
}

// drain waits for a quiet period and for the requests in flight, and then closes server. It waits at most drainTimeout.
func (d *drainer) drain(server *http.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	for deadline := time.Now().Add(acceptTimeout); ; {
		remaining := min(d.untilQuiet(), time.Until(deadline))
		if remaining <= 0 {
			break
		}
		time.Sleep(remaining)
	}
	if server.Shutdown(ctx) != nil {
		_ = server.Close() // Errors from closing connections are irrelevant at shutdown.
	}
}
