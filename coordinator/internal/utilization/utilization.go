// Package utilization keeps the history of the queue, and the recent history of the nodes, on the leader (US2, US3 in
// coordinator/DESIGN.md). Package usage defines the series. Start with Recorder.
package utilization

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/internal/series/usage"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/schedule"
	"google.golang.org/protobuf/proto"
)

const (
	sampleInterval = time.Second
	// saveInterval is the time between saves, and so bounds the history that a leader change loses. It is extended if the
	// writes would exceed saveBytesPerSecond, which happens with about 25 teams that are never idle.
	saveInterval       = 15 * time.Second
	saveBytesPerSecond = 100 << 10
	// maxQueueBytes is the size above which a stored history is not read. It is enough for about 4,000 teams.
	maxQueueBytes = 256 << 20
	// maxReportBytes limits what the leader keeps for one node.
	maxReportBytes = 4 << 10
	// reportRetention is how long the last report of a node is kept. After a crash, that report is the only record of the
	// node's last minutes.
	reportRetention = 24 * time.Hour
)

// Recorder exists once per term. It is safe for concurrent use.
type Recorder struct {
	now    func(context.Context) (time.Time, error) // fails while the clock is in doubt
	store  blob.Store
	logger *slog.Logger

	loadMu sync.Mutex // guards load and starts; it is separate so that the scheduler never waits for a reader
	load   *schedule.Load
	starts map[string]usage.Starts // by team, since the last sample

	queueMu sync.Mutex           // guards queue
	queue   *weirv1.QueueHistory // nil until the stored history has been read

	nodeMu sync.Mutex // guards nodes
	nodes  map[string]nodeReport
}

// nodeReport is an agent's last weirv1.GaugeSeries. It is kept encoded, which takes a quarter of the memory.
type nodeReport struct {
	content    []byte
	receivedAt time.Time
}

// New returns a recorder without history.
func New(store blob.Store, now func(context.Context) (time.Time, error), logger *slog.Logger) *Recorder {
	return &Recorder{store: store, now: now, logger: logger, starts: make(map[string]usage.Starts), nodes: make(map[string]nodeReport)}
}

// SetLoad sets the state of the queue, which holds until the next call.
func (r *Recorder) SetLoad(load schedule.Load) {
	r.loadMu.Lock()
	defer r.loadMu.Unlock()
	r.load = &load
}

// AddStarts records the wait times of gangs that were placed at now. A retry backoff does not count as waiting.
func (r *Recorder) AddStarts(gangs []*schedule.Gang, now time.Time) {
	r.loadMu.Lock()
	defer r.loadMu.Unlock()
	for _, g := range gangs {
		if g.Kind == schedule.Start && g.Tasks[0].Role != weirv1.Role_ROLE_SERVE && !g.Since.IsZero() {
			team := access.TeamName(g.Team)
			starts := r.starts[team]
			starts.Add(max(now.Sub(wait.Later(g.Since, g.NotBefore)), 0))
			r.starts[team] = starts
		}
	}
}

// takeSample returns the current load and the starts since the last call. ok is false before the first SetLoad.
func (r *Recorder) takeSample() (s usage.QueueSample, ok bool) {
	r.loadMu.Lock()
	defer r.loadMu.Unlock()
	if r.load == nil {
		return s, false
	}
	s = usage.QueueSample{Free: amountOf(r.load.Free), Teams: make(map[string]usage.TeamSample)}
	for _, t := range r.load.Teams {
		s.Teams[access.TeamName(t.Team)] = usage.TeamSample{
			Waiting: t.Waiting, Running: t.Running, Requested: amountOf(t.Requested), Reserved: amountOf(t.Reserved),
		}
	}
	for name, starts := range r.starts {
		team := s.Teams[name]
		team.Starts = starts
		s.Teams[name] = team
	}
	clear(r.starts)
	return s, true
}

func amountOf(r schedule.Resources) usage.Amount {
	return usage.Amount{Cores: float64(r.CPUMillis) / 1000, Bytes: float64(r.MemoryBytes), GPUs: float64(r.GPUs)}
}

// Run reads the history of earlier leaders, and then samples the queue and stores its history until ctx is canceled.
func (r *Recorder) Run(ctx context.Context) {
	history := new(weirv1.QueueHistory)
	for { // Sampling waits for the read, because a save would otherwise replace the stored history.
		err := read(ctx, r.store, usage.QueueKey, maxQueueBytes, history)
		if err == nil {
			break
		}
		r.logger.Debug("cannot read the queue history yet", "error", err)
		if !wait.Sleep(ctx, saveInterval) {
			return
		}
	}
	r.queueMu.Lock()
	r.queue = history
	r.queueMu.Unlock()
	wait.All(ctx, r.sampleQueue, r.saveQueue, r.expireReports)
}

func (r *Recorder) sampleQueue(ctx context.Context) {
	for wait.Sleep(ctx, sampleInterval) {
		now, err := r.now(ctx)
		if err != nil {
			continue // A sample from the future would expire the history.
		}
		if s, ok := r.takeSample(); ok {
			r.queueMu.Lock()
			usage.RecordQueue(r.queue, now, s)
			r.queueMu.Unlock()
		}
	}
}

// saveQueue needs no fencing: if a deposed leader's write arrives late, the next save replaces it.
func (r *Recorder) saveQueue(ctx context.Context) {
	for pause := saveInterval; wait.Sleep(ctx, pause); {
		r.queueMu.Lock()
		content, err := proto.Marshal(r.queue)
		r.queueMu.Unlock()
		if err == nil {
			err = r.store.Put(ctx, usage.QueueKey, content)
		}
		if err != nil {
			r.logger.Debug("cannot store the queue history", "error", err)
		}
		pause = max(saveInterval, time.Duration(len(content)/saveBytesPerSecond)*time.Second)
	}
}

// Queue returns the last period of the queue's history, as the given teams see it.
func (r *Recorder) Queue(teams rbac.Teams, period time.Duration) *weirv1.GetQueueUsageResponse {
	r.queueMu.Lock()
	defer r.queueMu.Unlock()
	return usage.QueueCurves(r.queue, func(team string) bool { return teams == nil || teams.Has(team) }, period, time.Now())
}

// RecordNode keeps the recent history that the agent of a node has sent.
func (r *Recorder) RecordNode(node string, recent *weirv1.GaugeSeries) {
	content, err := proto.Marshal(recent)
	if err != nil || len(content) > maxReportBytes {
		return
	}
	r.nodeMu.Lock()
	defer r.nodeMu.Unlock()
	r.nodes[node] = nodeReport{content, time.Now()}
}

func (r *Recorder) expireReports(ctx context.Context) {
	for wait.Sleep(ctx, time.Hour) {
		r.nodeMu.Lock()
		maps.DeleteFunc(r.nodes, func(_ string, report nodeReport) bool { return time.Since(report.receivedAt) > reportRetention })
		r.nodeMu.Unlock()
	}
}

// Node returns the last period of a node's history.
func (r *Recorder) Node(ctx context.Context, node string, period time.Duration) (*weirv1.GetNodeUsageResponse, error) {
	r.nodeMu.Lock()
	report := r.nodes[node]
	r.nodeMu.Unlock()
	stored, recent := new(weirv1.GaugeHistory), new(weirv1.GaugeSeries)
	if err := errors.Join(read(ctx, r.store, usage.NodeKey(node), usage.MaxRecordBytes, stored), proto.Unmarshal(report.content, recent)); err != nil {
		return nil, fmt.Errorf("read the usage of node %s: %w", node, err)
	}
	return usage.NodeCurves(stored, recent, period, time.Now()), nil
}

// read decodes an object into m. If the object is missing or damaged, m is left empty, which means "not measured".
func read(ctx context.Context, store blob.Store, key string, limit int64, m proto.Message) error {
	content, err := store.Get(ctx, key, limit)
	if err != nil && !blob.IsLost(err) && !errors.Is(err, blob.ErrTooLarge) {
		return err
	}
	if proto.Unmarshal(content, m) != nil {
		proto.Reset(m)
	}
	return nil
}
