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
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/script"
	"github.com/weir-ml/weir/agent/internal/taskenv"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// metricsInterval is the minimum time between reads of a command's metrics. It grows to the command's running time
	// divided by metricsDivisor.
	metricsInterval = time.Second
	metricsDivisor  = 50
	// maxPoints bounds the points that are kept for a command, and maxMetricLine the length of a line.
	maxPoints     = 1 << 20
	maxMetricLine = 64 << 10
	// maxWarnings is how many invalid lines are reported individually in the command's log.
	maxWarnings = 5
	// The final upload is bounded by finalUploadTimeout plus timePerPoint for each point, since a million points take a
	// while.
	finalUploadTimeout = 10 * time.Second
	timePerPoint       = 100 * time.Microsecond
)

// collectMetrics gives a command a file for its training metrics, $WEIR_METRICS, and uploads them while it runs. The
// returned function uploads the rest, and returns the scores; it may be called repeatedly. Warnings go to the command's log.
func (r *runner) collectMetrics(launch *process.Launch) (c *collector, end func() scores) {
	none := func() scores { return scores{} }
	if launch.Spec.GetRole() != weirv1.Role_ROLE_COMMAND || launch.Spec.GetGang().GetRank() > 0 { // Only rank 0 reports for a gang.
		return nil, none
	}
	dir, err := os.MkdirTemp(r.cfg.Directory, "points-")
	if err != nil {
		r.logger.Warn("$WEIR_METRICS is unavailable for this command", "task", launch.Spec.GetTaskId(), "error", err)
		return nil, none
	}
	if err := launch.User.Chown(dir); err != nil {
		r.logger.Warn("command cannot write to $WEIR_METRICS", "task", launch.Spec.GetTaskId(), "error", err)
	}
	c = newCollector(r.store, launch.Spec.GetTaskId(), filepath.Join(dir, "metrics.jsonl"), launch.Stderr)
	c.user = launch.User
	c.replacesAll = startsOver(launch.Spec)
	c.resumes = len(launch.Spec.GetSaved()) > 0
	if script.PlanOf(launch.Spec) != nil { // Its first point may be from its setup, or count epochs.
		c.afterStep, _ = strconv.ParseUint(taskenv.Lookup(launch.Environment, "WEIR_COMMITTED_STEP"), 10, 64) // 0 without a checkpoint
	}
	launch.Environment = append(launch.Environment, "WEIR_METRICS="+c.path, "WEIR_METRICS_FORMAT=2")
	stop := background(context.Background(), c.run)
	return c, sync.OnceValue(func() scores {
		stop()
		defer os.RemoveAll(dir) // best effort
		return c.finish(context.Background())
	})
}

// collector tails a command's metrics file.
type collector struct {
	store       blob.Store
	runID, step string
	path        string
	user        *uid.User // the file is read with this user's permissions
	log         io.Writer

	lineage     uint32 // increases with each restart, whose points supersede earlier ones
	isRestart   bool
	replacesAll bool // the points also supersede those before their first step
	resumes     bool // the command has a checkpoint, so it may not report an earlier metric again

	mu          sync.Mutex // guards the fields below
	board       scoreboard
	started     bool // a point has been read
	afterStep   uint64
	offset      int64  // the offset of the first unread line
	last        uint64 // training step of the last point
	numPoints   int
	numWarnings int
	pending     []series.Point
}

func newCollector(store blob.Store, taskID, path string, log io.Writer) *collector {
	c := &collector{store: store, path: path, log: log, board: make(scoreboard)}
	parts := strings.Split(taskID, "/") // run, step, attempt, role, index, incarnation
	var attempt, incarnation uint32
	if len(parts) == 6 {
		c.runID, c.step = parts[0], parts[1]
		_, _ = fmt.Sscan(parts[2], &attempt) // the leader generates valid ids
		_, _ = fmt.Sscan(parts[5], &incarnation)
	}
	c.isRestart = attempt > 1 || incarnation > 1
	const mostIncarnations = 1000
	c.lineage = attempt*mostIncarnations + min(incarnation, mostIncarnations-1)
	return c
}

// run periodically uploads new points until ctx is canceled.
func (c *collector) run(ctx context.Context) {
	for start := time.Now(); wait.Sleep(ctx, max(metricsInterval, time.Since(start)/metricsDivisor)); {
		c.upload(ctx)
	}
}

func (c *collector) upload(ctx context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.read(false)
	_ = c.write(ctx) // The next call retries.
}

// uploadBefore stores the points so far, and returns its argument. No restart repeats the points before a checkpoint, so they must
// not be lost with the node. c may be nil.
func (c *collector) uploadBefore(checkpoint *weirv1.Checkpoint) *weirv1.Checkpoint {
	if c != nil {
		ctx, cancel := context.WithTimeout(context.Background(), finalUploadTimeout)
		defer cancel()
		c.upload(ctx)
	}
	return checkpoint
}

// finish reads and uploads the rest of the file, including an unterminated last line. It returns the scores.
func (c *collector) finish(ctx context.Context) scores {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.read(true)
	if !c.started && !c.resumes {
		return scores{}
	}
	ctx, cancel := context.WithTimeout(ctx, finalUploadTimeout+time.Duration(c.numPoints)*timePerPoint)
	defer cancel()
	if err := cmp.Or(c.write(ctx), series.Compact(ctx, c.store, c.runID, c.step)); err != nil {
		c.warnf("some metrics written to $WEIR_METRICS were not stored: %v", err)
	}
	if c.numWarnings > maxWarnings {
		fmt.Fprintf(c.log, "weir: skipped %d lines of $WEIR_METRICS\n", c.numWarnings)
	}
	return c.scores(ctx)
}

// scores returns the score of each metric, which an earlier start may have reported.
func (c *collector) scores(ctx context.Context) scores {
	if c.isRestart {
		stored, err := series.Read(ctx, c.store, c.runID, c.step)
		if err != nil {
			fmt.Fprintf(c.log, "weir: the metrics of earlier starts are missing from the step's results: %v\n", err)
			stored = new(series.Series)
		}
		c.board.addStored(stored)
	}
	return c.board.scores()
}

func (c *collector) warnf(format string, args ...any) {
	c.numWarnings++
	if c.numWarnings <= maxWarnings {
		fmt.Fprintf(c.log, "weir: "+format+"\n", args...)
	}
}

// read parses the lines that were appended. It leaves an unterminated last line for later, unless the command has
// exited.
func (c *collector) read(final bool) {
	file, err := c.user.Open(c.path)
	if err != nil {
		if !errors.Is(err, os.ErrNotExist) {
			c.warnf("$WEIR_METRICS: %v", err)
		}
		return
	}
	defer file.Close()
	buffer := make([]byte, 1<<20)
	for {
		n, err := file.ReadAt(buffer, c.offset)
		chunk := buffer[:n]
		completeBytes := bytes.LastIndexByte(chunk, '\n') + 1
		switch {
		case final && err != nil:
			completeBytes = n
		case completeBytes == 0 && n > maxMetricLine:
			c.warnf("a line of $WEIR_METRICS is longer than %d bytes", maxMetricLine)
			completeBytes = n
		}
		for line := range bytes.Lines(chunk[:completeBytes]) {
			c.parseLine(bytes.TrimSpace(line))
		}
		c.offset += int64(completeBytes)
		if err != nil || completeBytes == 0 {
			return
		}
	}
}

func (c *collector) parseLine(line []byte) {
	if len(line) == 0 {
		return
	}
	p, err := series.Parse(line)
	if errors.Is(err, series.ErrNoStep) {
		p.Step, err = c.last+1, nil
	}
	if err != nil {
		if annotation := series.ParseAnnotation(line); annotation != nil {
			c.board.annotate(annotation)
			return
		}
	}
	c.board.add(p) // also beyond maxPoints
	switch {
	case err != nil:
		c.warnf("$WEIR_METRICS: %v", err)
		return
	case len(p.Values) == 0:
		return
	case c.numPoints == maxPoints:
		c.warnf("$WEIR_METRICS has more than %d lines; log less often, such as every tenth step", maxPoints)
		return
	}
	if p.Time.IsZero() {
		p.Time = time.Now()
	}
	if !c.started && !c.replacesAll {
		c.afterStep = max(c.afterStep, max(p.Step, 1)-1)
	}
	c.started = true
	c.last = p.Step
	c.numPoints++
	c.pending = append(c.pending, p)
}

func (c *collector) write(ctx context.Context) error {
	slices.SortStableFunc(c.pending, func(a, b series.Point) int { return cmp.Compare(a.Step, b.Step) })
	if err := series.Write(ctx, c.store, c.runID, c.step, series.Chunk{Lineage: c.lineage, After: c.afterStep, Points: c.pending}); err != nil {
		return err
	}
	c.pending = nil
	return nil
}
