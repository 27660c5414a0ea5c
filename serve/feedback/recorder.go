package feedback

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/serve/traffic"
)

const (
	// maxRecorderBytes bounds the predictions that wait for the next upload. Further ones are dropped and counted.
	maxRecorderBytes = 16 << 20
	// maxListedClasses bounds the classes that each segment repeats. The labels of a larger model are not validated.
	maxListedClasses = 1000
	// maxNamedClasses bounds the classes that have a precision and a recall.
	maxNamedClasses = 20
)

// Served is a version's response to a request that has an ID.
type Served struct {
	Deployment string
	Version    *weirv1.ServedVersion
	ID         string
	Shadow     bool
	Records    int
	// Labels or Numbers has one prediction per record. Both are empty if the model predicts neither.
	Labels  []string
	Numbers []float64
	// Classes lists all labels that the model can predict, if they are known.
	Classes []string
	// Scores has each record's probability of the second class, if there are two.
	Scores []float32
	// FirstIsPositive is set if calibration describes the first of those classes.
	FirstIsPositive bool
}

// Recorder stores the predictions of a serving process, so that the leader can match feedback with them (J12). Its
// methods are safe for concurrent use.
type Recorder struct {
	store   blob.Store
	logger  *slog.Logger
	session string
	seq     int // the sequence number of the last upload; only Run uses it

	mu      sync.Mutex // guards the fields below
	pending map[string]*weirv1.TrialNews
	bytes   int
}

// NewRecorder returns a Recorder that writes to store. Nothing is written until Run is called.
func NewRecorder(store blob.Store, logger *slog.Logger) *Recorder {
	return &Recorder{store: store, logger: logger, session: newSession(), pending: make(map[string]*weirv1.TrialNews)}
}

// Record adds the predictions of a request to the next upload. It never blocks on I/O.
func (r *Recorder) Record(s Served, now time.Time) {
	p := &weirv1.RequestPredictions{Id: HashID(s.ID), Time: uint64(now.UnixMicro()), Records: uint32(s.Records), Shadow: s.Shadow, Scores: s.Scores}
	for _, label := range s.Labels {
		p.Values = append(p.Values, hashClass(label))
	}
	for _, x := range s.Numbers {
		p.Values = append(p.Values, math.Float64bits(x))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	group := r.groupOf(&s)
	if r.bytes+predictionBytes(p) > maxRecorderBytes {
		group.Dropped++
		return
	}
	r.bytes += predictionBytes(p)
	group.Requests = append(group.Requests, p)
}

// groupOf returns the pending predictions of a version. The caller holds mu.
func (r *Recorder) groupOf(s *Served) *weirv1.VersionPredictions {
	events := r.pending[s.Deployment]
	if events == nil {
		events = new(weirv1.TrialNews)
		r.pending[s.Deployment] = events
	}
	for _, group := range events.Predictions {
		if group.Model == s.Version.GetModel() && group.Version == s.Version.GetVersion() {
			return group
		}
	}
	group := &weirv1.VersionPredictions{Model: s.Version.GetModel(), Version: s.Version.GetVersion(), Classifier: len(s.Labels) > 0}
	group.FirstIsPositive = s.FirstIsPositive
	if len(s.Classes) <= maxListedClasses {
		for _, class := range s.Classes {
			group.Classes = append(group.Classes, hashClass(class))
		}
	}
	if len(s.Classes) <= maxNamedClasses && !slices.ContainsFunc(s.Classes, func(name string) bool { return !utf8.ValidString(name) }) {
		group.ClassNames = s.Classes
	}
	events.Predictions = append(events.Predictions, group)
	return group
}

// Run uploads a segment per deployment every UploadInterval, and a last time when ctx is done.
func (r *Recorder) Run(ctx context.Context) {
	for ticks, running := time.Tick(UploadInterval), true; running; {
		timeout := UploadInterval
		running = wait.Tick(ctx, ticks)
		if !running {
			timeout = time.Second // The agent kills a process that is slow to exit.
		}
		uploadCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		r.upload(uploadCtx)
		cancel()
	}
}

// upload stores the pending predictions. Predictions that cannot be stored are dropped, and counted in the next segment.
func (r *Recorder) upload(ctx context.Context) {
	r.mu.Lock()
	pending := r.pending
	r.pending, r.bytes = make(map[string]*weirv1.TrialNews), 0
	r.mu.Unlock()
	r.seq++
	for deployment, events := range pending {
		content, err := proto.Marshal(events)
		if err == nil {
			content, err = compress(content)
		}
		if err == nil {
			err = r.store.Put(ctx, segmentKey(traffic.RolloutHash(DeploymentID(deployment)), fmt.Sprintf("%s.%08d", r.session, r.seq)), content)
		}
		if err != nil {
			r.logger.Warn("cannot store predictions; feedback on them will count as unknown", "deployment", deployment, "error", err)
			r.countLost(deployment, events)
		}
	}
}

func (r *Recorder) countLost(deployment string, events *weirv1.TrialNews) {
	var lost uint64
	for _, group := range events.Predictions {
		lost += group.Dropped + uint64(len(group.Requests))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.groupOf(&Served{Deployment: deployment}).Dropped += lost
}

// DeploymentID returns the id under which a deployment's predictions and feedback are stored, as if it were a rollout.
func DeploymentID(name string) string { return "deployment/" + name }

// HashID returns the hash by which feedback refers to a request ID.
func HashID(id string) uint64 { return xxhash.Sum64String(id) }

// hashClass identifies a class regardless of its spelling: true, "True" and 1.0 are equal, as in a data file.
func hashClass(label string) uint64 { return xxhash.Sum64String(model.PlainValue(label)) }

// predictionBytes estimates the memory of a request's predictions.
func predictionBytes(p *weirv1.RequestPredictions) int {
	return 152 + 8*len(p.Values) + 4*len(p.Scores)
}
