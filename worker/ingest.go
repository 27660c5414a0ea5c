package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/stream"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/worker/internal/operator"
)

const (
	// leaderTimeout is how long a task waits for the effect of a best-effort report before it repeats it.
	leaderTimeout = 3 * time.Second
	// One segment may take at most 1/segmentShare of a worker's memory. A worker holds up to three spans.
	segmentShare = 4
	// maxFinalListings is the number of attempts to list the source when the stream ends.
	maxFinalListings = 3
	// The ingester may spend at most 1/listingShare of its time listing a large directory.
	listingShare = 10
)

// leaderLink implements operator.Leader and operator.Pager with a task's session. Only one goroutine may use it.
type leaderLink struct {
	session  Session
	orders   *orderState
	obstacle string
}

func (l *leaderLink) ReportProgress(done, total uint64) {
	l.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Progress{Progress: &weirv1.Progress{Version: done, TotalVersions: total}}})
}

func (l *leaderLink) SourceFiles(ctx context.Context, source string) ([]string, error) {
	files, err := l.list(ctx, source, nil)
	return files.GetPaths(), err
}

func (l *leaderLink) NextSourceFiles(ctx context.Context, source, cursor string) (*weirv1.SourceFiles, error) {
	return l.list(ctx, source, &cursor)
}

func (l *leaderLink) list(ctx context.Context, source string, cursor *string) (*weirv1.SourceFiles, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, leaderTimeout, fmt.Errorf("list %s: the leader did not respond", source))
	defer cancel()
	l.orders.mu.Lock()
	l.orders.sourceFiles = nil
	l.orders.mu.Unlock()
	l.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_ListSource{ListSource: source}, SourceCursor: cursor})
	files, err := await(ctx, l.orders, func(o *orderState) *weirv1.SourceFiles { return o.sourceFiles })
	if files.GetError() != "" {
		err = errors.New(files.Error)
	}
	return files, err
}

func (l *leaderLink) ConfirmLease(ctx context.Context) error {
	return l.session.Deliver(ctx, &weirv1.TaskReport{Report: &weirv1.TaskReport_ConfirmLease{ConfirmLease: true}})
}

func (l *leaderLink) SetObstacle(reason string) {
	if reason != "" || l.obstacle != "" { // A reason is repeated, because a new leader does not have it.
		l.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_Obstacle{Obstacle: &weirv1.Obstacle{Reason: reason}}})
	}
	l.obstacle = reason
}

// ingester appends the new files of a source to the job's stream, while its worker is the lead worker (SG1, SG2).
type ingester struct {
	*trainer
	log   stream.Log
	known func(dataloader.File) int
	index *stream.Index

	cursor      string    // see operator.Listing
	nextListing time.Time // when the source is listed again
	// reports are broken segments from the last listing that have not been proposed yet.
	reports []*weirv1.Segment
	// isFinal is set if the last listing was complete and began after the end of the stream was requested.
	isFinal       bool
	finalListings int // listings that have failed since the stream began to end
}

// ingest runs until ctx is done. It retries after any error, which it reports as an obstacle.
func (t *trainer) ingest(ctx context.Context) {
	in := &ingester{trainer: t, known: t.warmStart.KnownRecords(), index: stream.NewIndex(t.config.Data.Schema.Edition)}
	for ctx.Err() == nil {
		delay, reason := operator.PollInterval, ""
		if leadWorker(t.orders.latest()) == t.cfg.TaskID {
			var err error
			if delay, err = in.appendNew(ctx); err != nil && ctx.Err() == nil {
				delay, reason, in.isFinal = operator.PollInterval, "cannot read new segments: "+err.Error(), false
			}
		}
		t.step.Leader.SetObstacle(reason)
		wait.Sleep(ctx, delay)
	}
}

// appendNew proposes one append if there is anything to add, and returns how long to wait before the next call.
func (in *ingester) appendNew(ctx context.Context) (delay time.Duration, err error) {
	objects := cas.New(in.cfg.Store)
	if err := in.log.Update(ctx, objects, in.orders.latestStream()); err != nil {
		return 0, err
	}
	in.index.Update(&in.log)
	state, layout := in.log.State, in.feed.layout
	if state.GetWindowRecords() != layout.WindowRecords() || state.GetWindowSteps() != layout.WindowSteps {
		return in.propose(ctx, &weirv1.StreamAppend{After: state.GetCount()}), nil // The stream is new, or a retry has changed the batch size.
	}
	if state.GetEnded() {
		return operator.PollInterval, nil
	}
	if isDue := state.GetEnding() || !time.Now().Before(in.nextListing); isDue && !in.isFinal && len(in.reports) == 0 {
		if err := in.list(ctx, state.GetEnding()); err != nil {
			return 0, err
		}
	}
	segments := slices.Clone(in.reports[:min(len(in.reports), stream.MaxAppend)])
	in.reports = in.reports[len(segments):] // If the append fails, a later listing finds them again.
	stampOf := func(path string) stream.Stamp { return in.step.StampOf(ctx, path) }
	settled, isSettling := in.index.Settled(time.Now(), state.GetEnding(), stream.MaxAppend-len(segments), stampOf)
	for _, path := range settled {
		segment, err := in.read(ctx, path, segments)
		if err != nil {
			return 0, err
		}
		segments = append(segments, segment)
	}
	segments = append(segments, in.index.Warnings(stream.MaxAppend-len(segments))...)
	ends := in.isFinal && len(settled) == in.index.NumWaiting() && len(segments) < stream.MaxAppend // A full append may omit reports.
	switch {
	case len(segments) > 0 || ends:
	case state.GetEnding() && !isSettling && in.index.Growing() != "":
		return 0, fmt.Errorf("%s keeps changing, so the stream cannot end; stop its writer, or remove the file", in.index.Growing())
	case isSettling:
		return stream.SettleTime, nil
	default:
		return min(max(time.Until(in.nextListing), 0), operator.PollInterval), nil
	}
	change, err := in.log.Append(ctx, objects, segments)
	if err != nil {
		return 0, err
	}
	change.End = ends
	return in.propose(ctx, change), nil
}

// list finds the new and the changed files of the source (SG8). A source that has disappeared must not prevent the end of
// the stream, so the last of several failures is then reported as a broken segment.
func (in *ingester) list(ctx context.Context, isEnding bool) error {
	source, start := in.config.Data.Stream.Source, time.Now()
	listing, err := operator.List(ctx, in.step, source, in.cursor)
	if err != nil && isEnding {
		in.finalListings++
		if in.finalListings >= maxFinalListings {
			problem := fmt.Sprintf("%s: cannot list it at the end of the stream, so newer files may be unread: %v", source, err)
			in.reports = []*weirv1.Segment{{Name: source, Problem: problem}}
			in.isFinal = true
			return nil
		}
	}
	if err != nil {
		return err
	}
	added := in.index.Observe(listing.Paths, listing.IsComplete)
	if listing.IsComplete {
		dataloader.SortNames(added)
	}
	in.index.Enqueue(added...)
	in.cursor, in.nextListing = listing.Cursor, start
	if !listing.HasMore {
		in.nextListing = start.Add(max(operator.PollInterval, listingShare*time.Since(start)))
	}
	for _, path := range in.index.Due(isEnding) {
		stamp := in.step.StampOf(ctx, path)
		if stamp.Bytes < 0 || (!isEnding && in.index.JustReported(path, time.Now())) {
			continue
		}
		report, err := in.index.Check(path, stamp, func() (string, error) { return in.step.DigestOf(ctx, path) })
		if err != nil {
			return err
		}
		if report != nil {
			in.reports = append(in.reports, report)
		}
	}
	in.isFinal = isEnding && !listing.HasMore
	return nil
}

// propose sends an append, and returns how long to wait before the next one.
func (in *ingester) propose(ctx context.Context, change *weirv1.StreamAppend) time.Duration {
	change.WindowRecords = in.feed.layout.WindowRecords()
	change.WindowSteps = in.feed.layout.WindowSteps
	in.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_AppendSegments{AppendSegments: change}})
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	if _, err := await(ctx, in.orders, func(o *orderState) *weirv1.Stream {
		if s := o.stream; s == in.log.State || (s.GetCount() == change.After && len(change.Segments) > 0) {
			return nil // The stream also changes with each checkpoint.
		}
		return o.stream
	}); err != nil {
		in.isFinal = false // The reports in the append are lost.
		return operator.PollInterval
	}
	return 0
}

// read stores and checks a new file. pending are the earlier segments of the same append.
func (in *ingester) read(ctx context.Context, path string, pending []*weirv1.Segment) (*weirv1.Segment, error) {
	data, scan := in.config.Data, in.index.NewScan()
	in.index.Propose(path, in.step.StampOf(ctx, path)) // before the copy, so that a change during it is noticed
	segment, file, err := operator.StoreSegment(ctx, in.step, path, data.Stream.Format, dataloader.Preparation{
		ReadOptions: data.Stream.Read, Header: data.Header, Verbatim: data.Schema.RawNames(),
		Lists: dataloader.ListColumns(data.Schema.Edition, data.Schema.Categories),
	})
	var invalid int
	if err == nil && segment.Problem == "" {
		err = in.step.ReadSegment(ctx, segment, func(open dataloader.Opener) (err error) {
			scan = in.index.NewScan()
			data.Records, invalid, err = data.HashRecords(ctx, open, file, scan.Add)
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	if segment.Problem != "" && segment.Digest != "" && !stream.IsStored(path) {
		segment.Problem += "; if it was incomplete, " + stream.RenameHint
	}
	data.Files = []dataloader.File{file}
	if limit := int64(in.step.Spec.GetResources().GetMemoryBytes()) / segmentShare; segment.Problem == "" && limit > 0 && data.TableBytes() > limit {
		segment.Problem = fmt.Sprintf("%s: its %d records need more than a quarter of a worker's memory; divide it into smaller files", path, data.Records)
	}
	if segment.Problem != "" {
		segment.Digest = ""
		in.cfg.Logger.Warn("broken segment skipped", "file", path, "problem", segment.Problem)
		return segment, nil
	}
	known := 0
	if in.index.Trains(segment.Digest) || slices.ContainsFunc(pending, func(s *weirv1.Segment) bool { return s.Digest == segment.Digest }) {
		known = data.Records
	} else if !in.config.Again {
		known = min(in.known(file), data.Records)
	}
	segment.Records = uint64(data.Records - known)
	segment.KnownRecords = uint64(known)
	segment.BadRecords = uint64(invalid)
	in.index.Match(segment, scan)
	if file.Options != nil {
		options, err := json.Marshal(file.Options)
		segment.Options = string(options)
		return segment, err
	}
	return segment, nil
}
