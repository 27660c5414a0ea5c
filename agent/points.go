package agent

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/series"
)

const (
	// pointsPause is the time between two looks at what a command reports; later it is a fiftieth of the time that it has run.
	pointsPause = time.Second
	pointsShare = 50
	// maxReported is how many points of a command are kept, and maxReportedLine how long a line may be.
	maxReported     = 1 << 20
	maxReportedLine = 64 << 10
	// maxComplaints is how many lines that cannot be read are named in the command's log.
	maxComplaints = 5
	// pointsTimeout bounds the last try to store what a command has reported, and timePerPoint is added for each point: a million take a while.
	pointsTimeout = 10 * time.Second
	timePerPoint  = 100 * time.Microsecond
)

// collectPoints gives a command a file for what it reports of its training, $WEIR_METRICS, and stores that while it runs. The returned
// function stores the rest. Complaints go to the command's log.
func (r *runner) collectPoints(launch *Launch) (end func()) {
	if launch.Spec.GetRole() != weirv1.Role_ROLE_COMMAND || launch.Spec.GetGang().GetRank() > 0 { // Process 0 speaks for its gang.
		return func() {}
	}
	folder, err := os.MkdirTemp(r.cfg.Directory, "points-")
	if err != nil {
		r.logger.Warn("$WEIR_METRICS is unavailable for this command", "task", launch.Spec.GetTaskId(), "error", err)
		return func() {}
	}
	if err := launch.User.Own(folder); err != nil {
		r.logger.Warn("command cannot write to $WEIR_METRICS", "task", launch.Spec.GetTaskId(), "error", err)
	}
	c := newCollector(r.store, launch.Spec.GetTaskId(), filepath.Join(folder, "metrics.jsonl"), launch.Stderr)
	c.user = launch.User
	launch.Environment = append(launch.Environment, "WEIR_METRICS="+c.path)
	ctx, cancel := context.WithCancel(context.Background())
	var collecting sync.WaitGroup
	collecting.Go(func() { c.run(ctx) })
	return func() {
		cancel()
		collecting.Wait()
		c.finish(context.Background())
		_ = os.RemoveAll(folder) // holds nothing that is still needed
	}
}

// collector reads the lines that a command adds to a file. One goroutine uses it at a time.
type collector struct {
	store       blob.Store
	runID, step string
	path        string
	user        *uid.User // who writes it
	log         io.Writer

	lineage  uint32 // a command that is started again takes back what it reports anew
	began    bool   // something was reported
	after    uint64
	offset   int64  // of the first line that was not read
	last     uint64 // step of the last point
	reported int
	wrong    int
	pending  []series.Point
}

func newCollector(store blob.Store, taskID, path string, log io.Writer) *collector {
	c := &collector{store: store, path: path, log: log}
	parts := strings.Split(taskID, "/") // run, step, attempt, role, index, incarnation
	var attempt, incarnation uint32
	if len(parts) == 6 {
		c.runID, c.step = parts[0], parts[1]
		_, _ = fmt.Sscan(parts[2], &attempt) // the agent has made sense of the id before
		_, _ = fmt.Sscan(parts[5], &incarnation)
	}
	const mostIncarnations = 1000
	c.lineage = attempt*mostIncarnations + min(incarnation, mostIncarnations-1)
	return c
}

// run stores what is new until ctx ends.
func (c *collector) run(ctx context.Context) {
	for began := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(max(pointsPause, time.Since(began)/pointsShare)):
		}
		c.read(false)
		_ = c.write(ctx) // What the store does not take now is tried again.
	}
}

// finish reads the last line, too, whether it is complete or not.
func (c *collector) finish(ctx context.Context) {
	c.read(true)
	if !c.began {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, pointsTimeout+time.Duration(c.reported)*timePerPoint)
	defer cancel()
	if err := cmp.Or(c.write(ctx), series.Join(ctx, c.store, c.runID, c.step)); err != nil {
		c.complain("some metrics written to $WEIR_METRICS were not stored: %v", err)
	}
	if c.wrong > maxComplaints {
		fmt.Fprintf(c.log, "weir: skipped %d lines of $WEIR_METRICS\n", c.wrong)
	}
}

func (c *collector) complain(format string, args ...any) {
	if c.wrong++; c.wrong <= maxComplaints {
		fmt.Fprintf(c.log, "weir: "+format+"\n", args...)
	}
}

// read takes the lines that were added. The last one may still be written, unless the command has ended.
func (c *collector) read(ended bool) {
	file, err := c.user.Open(c.path)
	if err != nil {
		if !errors.Is(err, os.ErrNotExist) {
			c.complain("$WEIR_METRICS: %v", err)
		}
		return
	}
	defer file.Close() // was only read
	buffer := make([]byte, 1<<20)
	for {
		n, err := file.ReadAt(buffer, c.offset)
		chunk := buffer[:n]
		whole := bytes.LastIndexByte(chunk, '\n') + 1
		switch {
		case ended && err != nil:
			whole = n
		case whole == 0 && n > maxReportedLine:
			c.complain("a line of $WEIR_METRICS is longer than %d bytes", maxReportedLine)
			whole = n
		}
		for line := range bytes.Lines(chunk[:whole]) {
			c.take(bytes.TrimSpace(line))
		}
		if c.offset += int64(whole); err != nil || whole == 0 {
			return
		}
	}
}

func (c *collector) take(line []byte) {
	if len(line) == 0 {
		return
	}
	p, err := series.Parse(line)
	if errors.Is(err, series.ErrNoStep) {
		p.Step, err = c.last+1, nil
	}
	switch {
	case err != nil:
		c.complain("$WEIR_METRICS: %v", err)
		return
	case len(p.Values) == 0:
		return
	case c.reported == maxReported:
		c.complain("$WEIR_METRICS has more than %d lines; log less often, such as every tenth step", maxReported)
		return
	}
	if p.Time.IsZero() {
		p.Time = time.Now()
	}
	if !c.began {
		c.began, c.after = true, max(p.Step, 1)-1
	}
	c.last = p.Step
	c.reported++
	c.pending = append(c.pending, p)
}

func (c *collector) write(ctx context.Context) error {
	slices.SortStableFunc(c.pending, func(a, b series.Point) int { return cmp.Compare(a.Step, b.Step) })
	if err := series.Write(ctx, c.store, c.runID, c.step, series.Chunk{Lineage: c.lineage, After: c.after, Points: c.pending}); err != nil {
		return err
	}
	c.pending = nil
	return nil
}
