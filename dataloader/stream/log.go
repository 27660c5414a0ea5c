// Package stream turns a growing list of files, the segments of a stream, into the batches of a training job. It reads
// and extends the list (Log), and decides which records each training step uses (Layout). See DESIGN.md.
//
// It starts no goroutine and takes no lock. Start with Log.
package stream

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
)

const (
	// pageSegments is the number of segments at which the next append moves the segments out of the replicated state and
	// into a page.
	pageSegments = 32
	// MaxAppend is the most segments that one append adds.
	MaxAppend    = 16
	maxPageBytes = 16 << 20
)

// The kinds of sources that only the leader can list. Any other source is a directory, a glob or a bucket prefix.
const (
	Deployment = "deployment"
	Dataset    = "dataset"
)

// ParseSource splits a source such as "dataset:clicks". ok is false for a path or URL.
func ParseSource(source string) (kind, name string, ok bool) {
	kind, name, ok = strings.Cut(source, ":")
	return kind, name, ok && (kind == Deployment || kind == Dataset)
}

// Log is a copy of all segments of a stream, including archived ones. The zero value is empty.
type Log struct {
	// State is the argument of the last successful Update.
	State    *weirv1.Stream
	Segments []*weirv1.Segment
	// ends holds, for each segment, the number of records to train on up to its end.
	ends []uint64
}

// Update adds the segments that l lacks. It reads only the pages that hold them. state must be a later state of the
// same stream, with the same removed segments; it may be nil.
func (l *Log) Update(ctx context.Context, objects cas.Store, state *weirv1.Stream) error {
	known := uint64(len(l.Segments))
	pages, first := [][]*weirv1.Segment{state.GetSegments()}, state.GetCount()-uint64(len(state.GetSegments()))
	for digest := state.GetArchive(); first > known; {
		content, err := objects.Get(ctx, digest, maxPageBytes)
		var page weirv1.SegmentPage
		if err == nil {
			err = proto.Unmarshal(content, &page)
		}
		if n := uint64(len(page.Segments)); err == nil && (n == 0 || n > first) {
			err = fmt.Errorf("%w: the page has %d segments", cas.ErrDamaged, n)
		}
		if err != nil {
			return fmt.Errorf("read the list of segments up to %d: %w", first, err)
		}
		pages = append(pages, page.Segments)
		first = first - uint64(len(page.Segments))
		digest = page.Previous
	}
	l.State = state
	for _, page := range slices.Backward(pages) {
		for _, segment := range page {
			first++
			if first <= known {
				continue
			}
			end := l.Records()
			if !slices.Contains(state.GetRemoved(), first) {
				end += segment.GetRecords()
			}
			l.Segments, l.ends = append(l.Segments, segment), append(l.ends, end)
		}
	}
	return nil
}

// Records returns the number of records to train on.
func (l *Log) Records() uint64 { return l.start(len(l.ends)) }

// start returns the position of the first record of the segment with index i.
func (l *Log) start(i int) uint64 {
	if i == 0 {
		return 0
	}
	return l.ends[i-1]
}

// Append returns the change that adds segments to the stream. It first stores a page if the state has enough segments
// for one.
func (l *Log) Append(ctx context.Context, objects cas.Store, segments []*weirv1.Segment) (*weirv1.StreamAppend, error) {
	change := &weirv1.StreamAppend{After: l.State.GetCount(), Segments: segments}
	if len(segments) == 0 || len(l.State.GetSegments()) < pageSegments {
		return change, nil
	}
	page := &weirv1.SegmentPage{Previous: l.State.Archive, Segments: l.State.Segments}
	links := []string{l.State.Archive}
	for _, segment := range page.Segments {
		links = append(links, segment.Digest)
	}
	content, err := proto.Marshal(page)
	if err != nil {
		return nil, err
	}
	ref, err := objects.Put(ctx, content, slices.DeleteFunc(links, func(digest string) bool { return digest == "" })...)
	change.Archive = ref.Digest
	return change, err
}

// Rewind returns the change that removes the segments with the given numbers.
func (l *Log) Rewind(numbers []uint64) (*weirv1.StreamRewind, error) {
	for _, n := range numbers {
		if n == 0 || n > uint64(len(l.Segments)) {
			return nil, fmt.Errorf("segment %d: not found; the stream has %d segments", n, len(l.Segments))
		}
	}
	windows := l.start(int(slices.Min(numbers))-1) / max(l.State.GetWindowRecords(), 1)
	return &weirv1.StreamRewind{Segments: numbers, Version: windows * l.State.GetWindowSteps()}, nil
}

// Digests returns the digests of the segments that contribute records.
func (l *Log) Digests() (digests []string) {
	for i, segment := range l.Segments {
		if l.ends[i] > l.start(i) {
			digests = append(digests, segment.Digest)
		}
	}
	return digests
}
