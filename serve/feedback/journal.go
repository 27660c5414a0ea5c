package feedback

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/serve/traffic"
)

// DirName is the subdirectory of a node's serving directory that holds the journals.
const DirName = "feedback"

const (
	// flushInterval is how often served keys are written to disk. A killed gateway loses those since the last flush.
	flushInterval = time.Second
	// An idle rollout gets an empty record every heartbeatInterval, so that the leader can detect a lost node. After
	// idleTimeout it is marked done and forgotten.
	heartbeatInterval = 30 * time.Second
	idleTimeout       = 10 * time.Minute
	// maxKeys bounds the keys per rollout and journal file. Beyond it, keys are sampled.
	maxKeys = 1 << 17
)

// Journal records a gateway's rollout events and feedback on disk. Its methods are safe for concurrent use.
type Journal struct {
	files  *journalFiles
	labels *labelJournal
	logger *slog.Logger
	wake   chan struct{}     // signaled when a caller is waiting for a sync
	pairs  chan responsePair // responses to compare; overflow is skipped
	done   chan struct{}     // closed when Run returns

	mu       sync.Mutex // guards the fields below
	rollouts map[uint64]*pendingEvents
	// deployments holds the unwritten feedback for request IDs, by the hash of the DeploymentID.
	deployments map[uint64]*weirv1.TrialNews
	nextCommit  *groupCommit // the next write, which callers with pending feedback wait for
}

// groupCommit is one synced write, shared by all callers that wait for it. err is valid once done is closed.
type groupCommit struct {
	done chan struct{}
	err  error
}

// pendingEvents holds the unwritten events of one rollout.
type pendingEvents struct {
	served     []*weirv1.KeysAnswered
	last       map[*weirv1.KeysAnswered]int64 // time of each group's latest key, for delta encoding
	feedback   []*weirv1.KeyFeedback
	comparison *weirv1.AnswersCompared
	// seen deduplicates keys within the current file. One in sampleEvery keys is sampled.
	seen        map[uint64]struct{}
	sampleEvery uint32
	// lastEvent is the time of the latest event, and lastWrite that of the latest write.
	lastEvent, lastWrite time.Time
}

// Open returns a Journal that writes to dir, creating it if necessary. Several journals may share a directory. Nothing
// is written until Run is called.
func Open(dir string, logger *slog.Logger) (*Journal, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("feedback: %w", err)
	}
	return &Journal{
		files: newJournalFiles(dir), logger: logger,
		labels: &labelJournal{
			files: newJournalFiles(filepath.Join(dir, labelDirName)), logger: logger, lost: make(map[uint64]uint64), logs: make(map[uint64]bool),
		},
		wake: make(chan struct{}, 1), pairs: make(chan responsePair, 64), done: make(chan struct{}),
		rollouts: make(map[uint64]*pendingEvents), deployments: make(map[uint64]*weirv1.TrialNews),
		nextCommit: &groupCommit{done: make(chan struct{})},
	}, nil
}

// eventsOf returns the pending events of a rollout and marks it active. The caller holds mu.
func (j *Journal) eventsOf(rollout *weirv1.Trial) *pendingEvents {
	hash := traffic.RolloutHash(rollout.GetId())
	events := j.rollouts[hash]
	if events == nil {
		events = &pendingEvents{seen: make(map[uint64]struct{}), last: make(map[*weirv1.KeysAnswered]int64)}
		j.rollouts[hash] = events
	}
	events.lastEvent = time.Now()
	return events
}

// RecordPrediction records which version served a key. It never blocks on I/O.
func (j *Journal) RecordPrediction(rollout *weirv1.Trial, p traffic.Prediction) {
	j.mu.Lock()
	defer j.mu.Unlock()
	n := j.eventsOf(rollout)
	if _, known := n.seen[p.Key.Hash]; known || !traffic.Sampled(p.Key.Hash, n.sampleEvery) {
		return
	}
	if len(n.seen) >= maxKeys {
		n.sampleEvery = max(2*n.sampleEvery, 2)
		clear(n.seen) // Duplicate keys are harmless.
	}
	n.seen[p.Key.Hash] = struct{}{}
	n.addKey(rollout.GetShare(), p)
}

func (e *pendingEvents) addKey(share uint32, p traffic.Prediction) {
	var group *weirv1.KeysAnswered
	for _, a := range e.served {
		if a.Treatment == (p.Arm == traffic.Treatment) && a.Random == p.Key.Random && a.Share == share && a.Every == e.sampleEvery {
			group = a
		}
	}
	if group == nil {
		group = &weirv1.KeysAnswered{Treatment: p.Arm == traffic.Treatment, Random: p.Key.Random, Share: share, Every: e.sampleEvery}
		e.served = append(e.served, group)
	}
	at := p.Time.UnixMicro()
	group.Keys = append(group.Keys, p.Key.Hash)
	group.Times = append(group.Times, at-e.last[group])
	e.last[group] = at
}

// eventsOfDeployment returns the pending events of a deployment. The caller holds mu.
func (j *Journal) eventsOfDeployment(name string) *weirv1.TrialNews {
	hash := traffic.RolloutHash(DeploymentID(name))
	if j.deployments[hash] == nil {
		j.deployments[hash] = &weirv1.TrialNews{Time: uint64(time.Now().UnixMicro())}
	}
	return j.deployments[hash]
}

// countRejected counts an invalid feedback request in the next write.
func (j *Journal) countRejected(deployment string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	events := j.eventsOfDeployment(deployment)
	if len(events.Rejected) == 0 {
		events.Rejected = make([]uint64, 1)
	}
	events.Rejected[0]++
}

// commit adds feedback to the next write and waits until that is synced.
func (j *Journal) commit(ctx context.Context, route *weirv1.Route, feedback []*weirv1.KeyFeedback, outcomes []*weirv1.RequestFeedback) error {
	j.mu.Lock()
	if len(feedback) > 0 {
		n := j.eventsOf(route.GetTrial())
		for _, f := range feedback {
			if traffic.Sampled(f.Key, n.sampleEvery) {
				n.feedback = append(n.feedback, f)
			}
		}
	}
	if len(outcomes) > 0 {
		events := j.eventsOfDeployment(route.GetName())
		events.Outcomes = append(events.Outcomes, outcomes...)
	}
	group := j.nextCommit
	j.mu.Unlock()
	wait.Notify(j.wake)
	select {
	case <-group.done:
		return group.err
	case <-j.done:
		if wait.IsClosed(group.done) { // The final write included this feedback.
			return group.err
		}
		return errors.New("this gateway is shutting down")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Run writes and rotates the journal until ctx is done. When it returns, all events are on disk and ready for upload.
func (j *Journal) Run(ctx context.Context) error {
	defer close(j.done)
	flush := time.NewTicker(flushInterval)
	rotate := time.NewTicker(UploadInterval)
	defer flush.Stop()
	defer rotate.Stop()
	compareDone := make(chan struct{})
	go func() {
		defer close(compareDone)
		wait.All(ctx, j.compareAll, j.labels.run)
	}()
	for {
		select {
		case <-j.wake:
			j.write(time.Now(), false)
		case <-flush.C:
			j.write(time.Now(), false)
		case <-rotate.C:
			j.write(time.Now(), false)
			j.rotate()
		case <-ctx.Done():
			<-compareDone
			j.write(time.Now(), true)
			j.rotate()
			return nil
		}
	}
}

// write flushes the pending events and wakes the callers that wait for them. If last is set, it marks every rollout as
// done.
func (j *Journal) write(now time.Time, last bool) {
	j.mu.Lock()
	w := j.nextCommit
	j.nextCommit = &groupCommit{done: make(chan struct{})}
	events := j.deployments
	j.deployments = make(map[uint64]*weirv1.TrialNews)
	for hash, n := range j.rollouts {
		done := last || now.Sub(n.lastEvent) > idleTimeout
		if len(n.served)+len(n.feedback) == 0 && n.comparison == nil && !done && now.Sub(n.lastWrite) < heartbeatInterval {
			continue
		}
		events[hash] = &weirv1.TrialNews{Answered: n.served, Feedback: n.feedback, Time: uint64(now.UnixMicro()), Done: done}
		if n.comparison != nil {
			events[hash].Compared = []*weirv1.AnswersCompared{n.comparison}
		}
		n.served, n.feedback, n.comparison, n.lastWrite = nil, nil, nil, now
		clear(n.last)
		if done {
			delete(j.rollouts, hash)
		}
	}
	j.mu.Unlock()
	if len(events) > 0 {
		if w.err = j.files.write(events); w.err != nil {
			j.logger.Error("cannot write feedback", "error", w.err)
		}
	}
	close(w.done)
}

// rotate closes the current file, so that the agent can upload it.
func (j *Journal) rotate() {
	if err := j.files.rotate(); err != nil {
		j.logger.Error("cannot close a feedback journal", "error", err)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, n := range j.rollouts {
		clear(n.seen)
	}
}
