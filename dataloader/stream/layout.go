package stream

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// Layout divides the records of a stream into windows of whole training steps. Each window is one epoch of a
// dataloader.Plan (SG3).
type Layout struct {
	plan        dataloader.Plan
	WindowSteps uint64
}

// NewLayout returns the layout for a job's plan. window is the number of records that are shuffled together, which is
// rounded up to whole steps; 0 keeps the order of the files.
func NewLayout(plan dataloader.Plan, window int) Layout {
	perStep := plan.Replicas * plan.Batch
	plan.Epochs, plan.Chunk, plan.InOrder = 1, 0, window == 0
	return Layout{plan: plan, WindowSteps: uint64(max((window+perStep-1)/perStep, 1))}
}

func (y Layout) stepRecords() uint64 { return uint64(y.plan.Replicas * y.plan.Batch) }

// WindowRecords returns the number of records of a full window.
func (y Layout) WindowRecords() uint64 { return y.WindowSteps * y.stepRecords() }

// Steps returns the number of training steps that the first records of a stream determine. A window that is not full
// counts only if the stream ends with it.
func (y Layout) Steps(records uint64, isEnd bool) uint64 {
	if isEnd {
		return (records + y.stepRecords() - 1) / y.stepRecords()
	}
	return records / y.WindowRecords() * y.WindowSteps
}

// Span is a range of training steps whose records are loaded together. It starts with a window, and ends with the
// segment that completes this window.
type Span struct {
	// Data holds the records [first, first+Data.Records) of the stream.
	Data               dataloader.Dataset
	layout             Layout
	first              uint64
	firstStep, endStep uint64
}

// Span returns the span that starts with the window of training step t, which must be among the log's Steps.
func (y Layout) Span(l *Log, template dataloader.Dataset, t uint64) (*Span, error) {
	window := t / y.WindowSteps
	s := &Span{Data: template, layout: y, first: window * y.WindowRecords(), firstStep: window * y.WindowSteps}
	s.Data.Files = nil
	s.Data.Stream = nil
	s.Data.Selection = nil
	s.Data.BadRecords = 0
	end := s.first
	for i, _ := slices.BinarySearch(l.ends, s.first+1); i < len(l.ends) && end < s.first+y.WindowRecords(); i++ {
		if l.ends[i] == end {
			continue
		}
		file, err := FileOf(l.Segments[i])
		if err != nil {
			return nil, err
		}
		file.Skip += int(end - l.start(i))
		s.Data.Files, end = append(s.Data.Files, file), l.ends[i]
		s.Data.BadRecords += int(l.Segments[i].BadRecords)
	}
	s.Data.Records, s.endStep = int(end-s.first), y.Steps(end, l.State.GetEnded() && end == l.Records())
	return s, nil
}

// Has reports whether the span has the records of training step t.
func (s *Span) Has(t uint64) bool { return s.firstStep <= t && t < s.endStep }

// window returns the plan of the window of step t, and the index of the window's first record in Data.
func (s *Span) window(t uint64) (plan dataloader.Plan, offset int) {
	y := s.layout
	window := t / y.WindowSteps
	plan, offset = y.plan, int(window*y.WindowRecords()-s.first)
	plan.Records = min(int(y.WindowRecords()), s.Data.Records-offset)
	plan.EarlierEpochs = plan.EarlierEpochs + window
	return plan, offset
}

// Draw is dataloader.Plan.Draw for a step of the span. It returns indexes into Data.
func (s *Span) Draw(dst []int, t uint64, replica int) []int {
	plan, offset := s.window(t)
	dst = plan.Draw(dst, t%s.layout.WindowSteps, replica)
	for i := range dst {
		dst[i] += offset
	}
	return dst
}

// Count is dataloader.Plan.Count for a step of the span.
func (s *Span) Count(t uint64) int {
	plan, _ := s.window(t)
	return plan.Count(t % s.layout.WindowSteps)
}

// FileOf returns the stored copy of a segment.
func FileOf(segment *weirv1.Segment) (dataloader.File, error) {
	name, _, _ := strings.Cut(segment.Name, "?") // A URL may have parameters.
	if segment.Format != "" {
		name += "." + segment.Format
	}
	file := dataloader.File{
		Path: source.PathOf(cas.File{Digest: segment.Digest, Name: path.Base(name)}), SHA256: segment.Digest, Bytes: int64(segment.Bytes),
		Records: int(segment.KnownRecords + segment.Records), Skip: int(segment.KnownRecords),
	}
	if segment.Options == "" {
		return file, nil
	}
	if err := json.Unmarshal([]byte(segment.Options), &file.Options); err != nil {
		return file, fmt.Errorf("segment %d: %w", segment.Number, err)
	}
	return file, nil
}
