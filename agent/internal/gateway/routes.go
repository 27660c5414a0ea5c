package gateway

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/host/checksum"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"github.com/weir-ml/weir/serve/discovery"
	"github.com/weir-ml/weir/serve/route"
)

// Routes maintains the routing table file that the gateway watches. The file is replaced atomically, so a gateway can
// start and serve without an agent or a leader (Q4). Its methods are safe for concurrent use.
type Routes struct {
	path    string
	logger  *slog.Logger
	changed chan struct{} // signaled when a table needs to be written
	// unconfirmed is signaled when a table was written that the gateway may not use yet.
	unconfirmed chan struct{}

	mu    sync.Mutex // guards the fields below
	table *weirv1.Routes
	// progress belongs to the current connection to the leader.
	progress *routeProgress
}

// routeProgress tracks the tables of one connection. Indexes of different connections are not comparable: a restored
// cluster may use lower ones.
type routeProgress struct {
	// last is the index of the newest table that was written.
	last uint64
	// applied is the index of the table that the gateway uses; reported is set once it was sent to the leader.
	applied  uint64
	reported bool
}

const (
	// confirmInterval is the initial delay before the gateway is polled again. It doubles, up to loadInterval.
	confirmInterval = 10 * time.Millisecond
	// confirmGrace is how long a gateway that cannot confirm is given to notice a new table.
	confirmGrace = time.Second
	// verifyInterval is how often the file is checked, and rewriteInterval the delay after a failed write.
	verifyInterval, rewriteInterval = 10 * time.Second, time.Second
)

// NewRoutes returns the routing table of the gateway whose state is in dir.
func NewRoutes(dir string, logger *slog.Logger) *Routes {
	return &Routes{
		path: filepath.Join(dir, discovery.RoutesFile), logger: logger,
		changed: make(chan struct{}, 1), unconfirmed: make(chan struct{}, 1), progress: new(routeProgress),
	}
}

// Exist reports whether this or an earlier agent has written a table.
func (r *Routes) Exist() bool {
	_, err := os.Stat(r.path)
	return err == nil
}

// HaveDeployments reports whether the current leader's table has a deployment.
func (r *Routes) HaveDeployments() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.table.GetRoutes()) > 0
}

// Reset discards the table in memory. It is called for each new stream, on which the leader sends the full table.
func (r *Routes) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.table, r.progress = nil, new(routeProgress)
}

// Update merges an update from the leader into the table.
func (r *Routes) Update(update *weirv1.Routes) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	table, err := route.Merge(r.table, update)
	if err != nil {
		return fmt.Errorf("apply the routing table update: %w", err)
	}
	r.table = table
	if !table.GetMore() {
		wait.Notify(r.changed)
	}
	return nil
}

// Run writes each new table to the file until ctx is canceled. It also writes again after a failure, and if the file is
// damaged or deleted.
func (r *Routes) Run(ctx context.Context) {
	isFailing := false
	for {
		delay := verifyInterval
		if isFailing {
			delay = rewriteInterval
		}
		select {
		case <-ctx.Done():
			return
		case <-r.changed:
		case <-time.After(delay):
			if _, err := checksum.ReadFile(r.path); err == nil && !isFailing {
				continue
			}
		}
		err := r.write()
		if err != nil && !isFailing {
			r.logger.Error("cannot send routes to the gateway; retrying", "error", err)
		}
		isFailing = err != nil
	}
}

// write stores the table, if it is complete.
func (r *Routes) write() error {
	r.mu.Lock()
	table, progress := r.table, r.progress
	r.mu.Unlock()
	if table == nil || table.GetMore() {
		return nil
	}
	content, err := proto.Marshal(table)
	if err == nil {
		err = atomicfile.Replace(r.path, content)
	}
	if err != nil {
		return err
	}
	r.mu.Lock()
	progress.last = table.GetIndex()
	r.mu.Unlock()
	wait.Notify(r.unconfirmed)
	return nil
}

// Confirm makes the gateway apply each table that was written, until ctx is canceled. It signals confirmed when Report
// has a result.
func (r *Routes) Confirm(ctx context.Context, reload func(context.Context) (uint64, error), confirmed chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.unconfirmed:
		}
		r.mu.Lock()
		p, target := r.progress, r.progress.last
		r.mu.Unlock()
		start := time.Now()
		retry := backoff.Exponential{Initial: confirmInterval, Max: loadInterval}
		for attempt := 1; ctx.Err() == nil; attempt++ {
			index, err := reload(ctx)
			// A gateway that is not running reads the table when it starts. A gateway that times out may be frozen, and could resume
			// with its old table.
			if err != nil && !os.IsTimeout(err) && time.Since(start) >= confirmGrace {
				index = target
			}
			if r.record(p, index, target) {
				wait.Notify(confirmed)
				break
			}
			wait.Sleep(ctx, retry.Delay(attempt))
		}
	}
}

// record stores the index of the gateway's table. It reports whether the caller can stop waiting for the wanted index.
func (r *Routes) record(p *routeProgress, index, wanted uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index < wanted || index > p.last {
		return p != r.progress
	}
	p.applied, p.reported = index, false
	return true
}

// Report returns a confirmation that has not been sent to the leader yet, or nil. r may be nil.
func (r *Routes) Report() *weirv1.NodeReport {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.progress.reported {
		return nil
	}
	r.progress.reported = true
	return &weirv1.NodeReport{Report: &weirv1.NodeReport_RoutesApplied{RoutesApplied: &weirv1.RoutesApplied{Index: r.progress.applied}}}
}
