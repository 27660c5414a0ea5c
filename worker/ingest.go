package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/stream"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/worker/internal/operator"
)

const (
	// leaderTimeout is how long a task waits for the effect of a best-effort report before it repeats it.
	leaderTimeout = 3 * time.Second
	// segmentShare is the inverse of the share of a worker's memory that one segment may take. A worker holds up to three
	// spans.
	segmentShare = 4
	// maxFinalListings is the number of attempts to list the source when the stream ends.
	maxFinalListings = 3
)

// leaderLink implements operator.Leader with a task's session. Only one goroutine may use it.
type leaderLink struct {
	session  Session
	orders   *orderState
	obstacle string
}

func (l *leaderLink) SourceFiles(ctx context.Context, source string) ([]string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, leaderTimeout, fmt.Errorf("list %s: the leader did not respond", source))
	defer cancel()
	l.orders.mu.Lock()
	l.orders.sourceFiles = nil
	l.orders.mu.Unlock()
	l.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_ListSource{ListSource: source}})
	files, err := await(ctx, l.orders, func(o *orderState) *weirv1.SourceFiles { return o.sourceFiles })
	if files.GetError() != "" {
		err = errors.New(files.Error)
	}
	return files.GetPaths(), err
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

	finalListings int // failed since the stream began to end
}

// ingest runs until ctx is done. It retries after any error, which it reports as an obstacle.
func (t *trainer) ingest(ctx context.Context) {
	in := &ingester{trainer: t, known: t.warmStart.KnownRecords(), index: stream.NewIndex()}
	for ctx.Err() == nil {
		appended, reason := false, ""
		if leadWorker(t.orders.latest()) == t.cfg.TaskID {
			var err error
			if appended, err = in.appendNew(ctx); err != nil && ctx.Err() == nil {
				reason = "cannot read new segments: " + err.Error()
			}
		}
		if t.step.Leader.SetObstacle(reason); !appended {
			wait.Sleep(ctx, operator.PollInterval)
		}
	}
}

// appendNew proposes one append if there is anything to add, and reports whether the stream has changed.
func (in *ingester) appendNew(ctx context.Context) (bool, error) {
	objects := cas.New(in.cfg.Store)
	if err := in.log.Update(ctx, objects, in.orders.latestStream()); err != nil {
		return false, err
	}
	in.index.Update(&in.log)
	state, layout := in.log.State, in.feed.layout
	if state.GetWindowRecords() != layout.WindowRecords() || state.GetWindowSteps() != layout.WindowSteps {
		return in.propose(ctx, &weirv1.StreamAppend{After: state.GetCount()}), nil // The stream is new, or a retry has changed the batch size.
	}
	if state.GetEnded() {
		return false, nil
	}
	paths, unlisted, err := in.list(ctx, state.GetEnding())
	if err != nil {
		return false, err
	}
	added, due := in.index.Select(paths, state.GetEnding())
	paths, segments, err := in.checkKnown(ctx, due)
	if err != nil {
		return false, err
	}
	segments = append(segments, unlisted...)
	paths = append(added, paths...)
	settled := in.step.Settled(ctx, paths[:min(len(paths), stream.MaxAppend-len(segments))])
	for _, path := range settled {
		segment, err := in.read(ctx, path, segments)
		if err != nil {
			return false, err
		}
		segments = append(segments, segment)
	}
	ends := state.GetEnding() && len(settled) == len(paths) && len(segments) < stream.MaxAppend // A full append may omit reports.
	if len(segments) == 0 && !ends {
		return false, nil
	}
	change, err := in.log.Append(ctx, objects, segments)
	if err != nil {
		return false, err
	}
	change.End = ends
	return in.propose(ctx, change), nil
}

// list returns the files of the source. A source that has disappeared must not prevent the end of the stream, so the
// last of several failures is then returned as a broken segment.
func (in *ingester) list(ctx context.Context, isEnding bool) (paths []string, broken []*weirv1.Segment, err error) {
	source := in.config.Data.Stream.Source
	if paths, err = in.step.ListSource(ctx, source); err == nil || !isEnding {
		return paths, nil, err
	}
	if in.finalListings++; in.finalListings < maxFinalListings {
		return nil, nil, err
	}
	problem := fmt.Sprintf("%s: cannot list it at the end of the stream, so newer files may be unread: %v", source, err)
	return nil, []*weirv1.Segment{{Name: source, Problem: problem}}, nil
}

// propose sends an append, and reports whether the stream has changed in time.
func (in *ingester) propose(ctx context.Context, change *weirv1.StreamAppend) bool {
	change.WindowRecords, change.WindowSteps = in.feed.layout.WindowRecords(), in.feed.layout.WindowSteps
	in.session.Tell(&weirv1.TaskReport{Report: &weirv1.TaskReport_AppendSegments{AppendSegments: change}})
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	_, err := await(ctx, in.orders, func(o *orderState) *weirv1.Stream {
		if o.stream == in.log.State {
			return nil
		}
		return o.stream
	})
	return err == nil
}

// checkKnown finds the changes of files that are already segments (SG8). It returns the files to read again, and broken
// segments that report the others.
func (in *ingester) checkKnown(ctx context.Context, paths []string) (again []string, reports []*weirv1.Segment, err error) {
	for _, path := range paths {
		if isStored(path) || len(reports) == stream.MaxAppend || !in.log.State.GetEnding() && in.index.JustReported(path, time.Now()) {
			continue
		}
		stamp := in.step.StampOf(ctx, path)
		if stamp.Bytes < 0 {
			continue
		}
		readAgain, report, err := in.index.Check(path, stamp, func() (string, error) { return in.step.DigestOf(ctx, path) })
		switch {
		case err != nil:
			return nil, nil, err
		case readAgain:
			again = append(again, path)
		case report != nil:
			reports = append(reports, report)
		}
	}
	return again, reports, nil
}

// isStored reports whether a file is in the blob store, where it cannot change.
func isStored(path string) bool { return strings.HasPrefix(path, "stored:") }

// read stores and checks a new file. pending are the earlier segments of the same append.
func (in *ingester) read(ctx context.Context, path string, pending []*weirv1.Segment) (*weirv1.Segment, error) {
	data := in.config.Data
	in.index.Propose(path, in.step.StampOf(ctx, path)) // before the copy, so that a change during it is noticed
	segment, file, err := in.step.StoreSegment(ctx, path, dataloader.Preparation{ReadOptions: data.Stream.Read, Header: data.Header, Verbatim: data.Schema.RawNames()})
	var invalid int
	if err == nil && segment.Problem == "" {
		err = in.step.ReadSegment(ctx, segment, func(open dataloader.Opener) (err error) {
			data.Records, invalid, err = data.Check(ctx, open, file)
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	if segment.Problem != "" && segment.Digest != "" && !isStored(path) {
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
	segment.Records, segment.KnownRecords, segment.BadRecords = uint64(data.Records-known), uint64(known), uint64(invalid)
	if file.Options != nil {
		options, err := json.Marshal(file.Options)
		segment.Options = string(options)
		return segment, err
	}
	return segment, nil
}
