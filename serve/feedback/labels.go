package feedback

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

const (
	// LabelUploadInterval is how often the agent looks for completed label journals.
	LabelUploadInterval = time.Second
	// labelRotation is how often a label journal is completed.
	labelRotation = 5 * time.Second
	// LabelDelay is the time within which an event reaches the blob store, including a restart of the agent.
	LabelDelay = 3 * labelRotation

	labelDirName = "labels"
	// maxLabelFileBytes completes a journal early.
	maxLabelFileBytes = 16 << 20
	// maxLabelBacklog bounds the journals that wait for upload. Beyond it, requests are counted as lost.
	maxLabelBacklog = 1 << 30
)

// LabelDir returns the blob store directory of a deployment's labeled data. Journal segments are in LabelSegmentDir.
func LabelDir(id uint64) string { return fmt.Sprintf("labels/%016x/", id) }

// LabelSegmentDir is the subdirectory of LabelDir for segments that have been uploaded.
const LabelSegmentDir = "journal/"

func labelSegmentKey(id uint64, name string) string { return LabelDir(id) + LabelSegmentDir + name }

// LabelUploader moves the label journals of a node's gateways to the blob store, and tracks its progress (J16). Only
// StoredUntil may be called concurrently with Upload.
type LabelUploader struct {
	// Dir is the directory of the Journal.
	Dir   string
	Store blob.Store
	Node  string

	// lastListing is when the last Upload began. The since field maps each journal that was still open to a time before
	// its first event. Times are in Unix microseconds.
	lastListing uint64
	since       map[string]uint64
	storedUntil atomic.Uint64
}

// Upload is like the function Upload.
func (u *LabelUploader) Upload(ctx context.Context) error {
	start := uint64(time.Now().UnixMicro())
	origin := &weirv1.LabelEvents{Node: strings.ToValidUTF8(u.Node, "?")}
	open, err := uploadAll(ctx, filepath.Join(u.Dir, labelDirName), u.Store, origin, labelSegmentKey)
	if err != nil {
		return err
	}
	until, since := start, make(map[string]uint64)
	for _, name := range open {
		first, wasOpen := u.since[name]
		if !wasOpen {
			first = u.lastListing
		}
		since[name], until = first, min(until, first)
	}
	u.lastListing, u.since = start, since
	u.storedUntil.Store(until)
	return nil
}

// StoredUntil returns the time, in Unix microseconds, before which all events are in the blob store, or 0 if unknown.
func (u *LabelUploader) StoredUntil() uint64 { return u.storedUntil.Load() }

// DecodeLabelSegment decodes a segment that a LabelUploader has stored.
func DecodeLabelSegment(content []byte) (*weirv1.LabelEvents, error) {
	events := new(weirv1.LabelEvents)
	return events, decompress(content, events)
}

// labelJournal records the requests and feedback of deployments that have labels (J14). Callers write to the file
// themselves, so there is no queue to overflow, and an event survives a kill as soon as its write returns.
type labelJournal struct {
	logger *slog.Logger

	mu      sync.Mutex // guards the fields below
	files   *journalFiles
	written int               // bytes in the open file
	isFull  bool              // the backlog exceeds maxLabelBacklog
	lost    map[uint64]uint64 // requests that could not be written, by log id
	logs    map[uint64]bool   // the log ids that have had events
}

// append writes events to the open file. The caller holds mu.
func (l *labelJournal) append(id uint64, events *weirv1.LabelEvents) error {
	encoded, err := proto.Marshal(events)
	if err != nil {
		return err
	}
	if l.written >= maxLabelFileBytes {
		if err := l.complete(); err != nil {
			return err
		}
	}
	if l.files.file == nil {
		if err := os.MkdirAll(l.files.dir, 0o700); err != nil {
			return err
		}
	}
	if err := l.files.open(); err != nil {
		return err
	}
	l.written, l.logs[id] = l.written+len(encoded), true
	if _, err = l.files.file.Write(appendFrame(nil, id, encoded)); err != nil {
		l.written = maxLabelFileBytes // Nothing may follow a partial frame.
	}
	return err
}

// complete syncs and closes the open file, if any. The caller holds mu.
func (l *labelJournal) complete() (err error) {
	l.written = 0
	if l.files.file != nil {
		err = l.files.file.Sync()
	}
	return cmp.Or(err, l.files.rotate())
}

// RecordRequest journals a request whose response is about to be sent. records is the LoggedRecords that the serving
// process returned. The request is counted as lost if that is empty or cannot be written.
func (j *Journal) RecordRequest(route *weirv1.Route, records []byte) {
	l := j.labels
	request := &weirv1.LabelRequest{Time: uint64(time.Now().UnixMicro()), Labels: route.Labels, Records: records}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(records) == 0 || l.isFull || l.append(route.LabelLog, &weirv1.LabelEvents{Requests: []*weirv1.LabelRequest{request}}) != nil {
		l.lost[route.LabelLog]++
	}
}

// addFeedback journals the outcomes that name one of the deployment's labels. If no outcome does, it counts a rejection.
// It returns a note for the client.
func (l *labelJournal) addFeedback(route *weirv1.Route, outcomes []*weirv1.RequestFeedback) (note string, err error) {
	events := new(weirv1.LabelEvents)
	for _, f := range outcomes {
		if f.Name == "" && len(route.Labels) == 1 {
			f = proto.CloneOf(f)
			f.Name = route.Labels[0].Name
		}
		if slices.ContainsFunc(route.Labels, func(w *weirv1.LabelWindow) bool { return w.Name == f.Name }) {
			events.Outcomes = append(events.Outcomes, f)
		}
	}
	if len(events.Outcomes) == 0 {
		events.Rejected = []uint64{1}
		note = fmt.Sprintf("the feedback has no value for a label of the deployment, such as %q", route.Labels[0].Name)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return note, l.append(route.LabelLog, events)
}

// run completes a file every labelRotation, and a last one when ctx is done.
func (l *labelJournal) run(ctx context.Context) {
	for ticks, isLast := time.Tick(labelRotation), false; !isLast; {
		select {
		case <-ticks:
		case <-ctx.Done():
			l.recordStop()
			isLast = true
		}
		if err := l.rotate(); err != nil {
			l.logger.Error("cannot write the label journal", "error", err)
		}
	}
}

// recordStop records that this gateway accepts no further feedback, so that its node can leave without loss.
func (l *labelJournal) recordStop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id := range l.logs {
		if l.append(id, &weirv1.LabelEvents{Stopped: uint64(time.Now().UnixMicro())}) != nil {
			return // The gateway then counts as lost.
		}
	}
}

// rotate writes the counts of lost requests and completes the open file. Requests do not wait for its sync.
func (l *labelJournal) rotate() (err error) {
	var backlog int64
	entries, _ := os.ReadDir(l.files.dir) // The directory does not exist before the first event.
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			backlog += info.Size()
		}
	}
	l.mu.Lock()
	for id, n := range l.lost {
		if err = l.append(id, &weirv1.LabelEvents{Lost: []uint64{n}}); err != nil {
			break
		}
		delete(l.lost, id)
	}
	completed := &labelJournal{files: &journalFiles{file: l.files.file}}
	l.files.file, l.written, l.isFull = nil, 0, backlog > maxLabelBacklog
	l.mu.Unlock()
	return cmp.Or(completed.complete(), err)
}
