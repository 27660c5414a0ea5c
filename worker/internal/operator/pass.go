package operator

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/wait"
)

const (
	// partRequests is the number of parts that a worker writes, or reads, at a time.
	partRequests = 4
	maxPartBytes = 1 << 30 // also the limit of zstd.DecodeTo
	// lastSuffix ends the key of a segment's last part.
	lastSuffix = ".last"
	// The pause between two looks for a part doubles from minPartPause to maxPartPause.
	minPartPause, maxPartPause = 10 * time.Millisecond, 500 * time.Millisecond
)

// pass computes a result for each batch of some records, and consumes the results in order, on any number of workers (SC1 to SC3).
// Several workers exchange them with package gob, so the fields of R must be exported.
type pass[R any] struct {
	// segments is the number of runs of batches that can be computed without the earlier ones.
	segments int
	// partBatches is the number of batches that are stored together, and that a lost worker repeats.
	partBatches int
	// compute emits the results of the wanted batches of a segment in order, and returns the number of all its batches. It may
	// reuse a result after emit has returned.
	compute func(ctx context.Context, segment int, isWanted func(batch int) bool, emit func(R) error) (batches int, err error)
	// consume receives the results from the batch at start on.
	consume func(at batchPosition, result R) error
	start   batchPosition
}

// batchPosition identifies a batch of a pass.
type batchPosition struct{ Segment, Batch int }

// firstBatch returns the first batch of a segment that is consumed.
func (p pass[R]) firstBatch(segment int) int {
	if segment == p.start.Segment {
		return p.start.Batch
	}
	return 0
}

// run runs the pass. If it is the last one that the workers share, it returns only in the first worker, or with an error.
func (p pass[R]) run(ctx context.Context, w *workers) error {
	if w.size() == 1 {
		return p.runAlone(ctx)
	}
	s := sharedPass[R]{pass: p, workers: w, dir: path.Join(w.dir, strconv.Itoa(w.started))}
	w.started++
	if w.started == w.passes && w.index > 0 {
		if err := s.storeShare(ctx); err != nil {
			return err
		}
		return w.dismiss(ctx)
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return s.storeShare(ctx) })
	group.Go(func() error { return s.consumeParts(ctx) })
	return group.Wait()
}

// fromFirst returns the result of compute in all workers. It is an added pass, in which only the first worker calls compute, so a
// replacement continues with the result of its predecessor.
func fromFirst[R any](ctx context.Context, w *workers, compute func(context.Context) (R, error)) (result R, err error) {
	p := pass[R]{segments: 1, partBatches: 2} // The result is in the last part.
	p.compute = func(ctx context.Context, _ int, isWanted func(int) bool, emit func(R) error) (int, error) {
		if !isWanted(0) {
			return 1, nil
		}
		computed, err := compute(ctx)
		if err != nil {
			return 0, err
		}
		return 1, emit(computed)
	}
	p.consume = func(_ batchPosition, received R) error {
		result = received
		return nil
	}
	w.addPass()
	err = p.run(ctx, w)
	return result, err
}

func (p pass[R]) runAlone(ctx context.Context) error {
	for segment := p.start.Segment; segment < p.segments; segment++ {
		first := p.firstBatch(segment)
		next := batchPosition{segment, first}
		_, err := p.compute(ctx, segment, func(batch int) bool { return batch >= first }, func(result R) error {
			at := next
			next.Batch++
			return p.consume(at, result)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// sharedPass is a pass on several workers. Part i of a segment has the batches from i × partBatches on. The last part is the
// first that is not full.
type sharedPass[R any] struct {
	pass[R]
	workers *workers
	dir     string
}

// partEntry is an element of a part. An entry with a Failure ends the pass.
type partEntry[R any] struct {
	Result  R
	Failure string
}

// owner returns the worker that computes a part. Workers share a segment only if they outnumber the segments.
func (s sharedPass[R]) owner(segment, part int) int {
	lanes := min(s.segments, s.workers.count)
	lane := segment % lanes
	sharers := (s.workers.count - lane + lanes - 1) / lanes
	return lane + lanes*(part%sharers)
}

func (s sharedPass[R]) prefix(segment int) string { return fmt.Sprintf("%s/%d/", s.dir, segment) }

// storedParts returns the keys of a segment's parts by their index.
func (s sharedPass[R]) storedParts(ctx context.Context, segment int) (map[int]string, error) {
	objects, err := s.workers.store.List(ctx, s.prefix(segment))
	keys := make(map[int]string, len(objects))
	for _, o := range objects {
		part, _ := strconv.Atoi(strings.TrimSuffix(path.Base(o.Key), lastSuffix)) // partWriter has formatted it.
		keys[part] = o.Key
	}
	return keys, err
}

// storeShare computes and stores those parts of this worker that an earlier process has not.
func (s sharedPass[R]) storeShare(ctx context.Context) error {
	lanes := min(s.segments, s.workers.count)
	for segment := s.workers.index % lanes; segment < s.segments; segment += lanes {
		if hasFailed, err := s.storeSegment(ctx, segment); hasFailed || err != nil {
			return err
		}
	}
	return nil
}

// storeSegment stores the missing parts of this worker in a segment. An error that a retry would repeat is stored in place of the
// next result, so that the pass fails with the first such error, whichever worker meets it.
func (s sharedPass[R]) storeSegment(ctx context.Context, segment int) (hasFailed bool, err error) {
	stored, err := s.storedParts(ctx, segment)
	if err != nil {
		return false, err
	}
	isWanted := func(part int) bool { return stored[part] == "" && s.owner(segment, part) == s.workers.index }
	for part := 0; !isWanted(part); part++ {
		if strings.HasSuffix(stored[part], lastSuffix) {
			return false, nil
		}
	}
	uploads, ctx := errgroup.WithContext(ctx)
	uploads.SetLimit(partRequests)
	w := &partWriter[R]{part: -1, isWanted: isWanted, store: func(name string, content []byte) {
		uploads.Go(func() error { return s.workers.store.Put(ctx, s.prefix(segment)+name, zstd.EncodeTo(nil, content)) })
	}}
	w.advance()
	batches, err := s.compute(ctx, segment, func(batch int) bool { return isWanted(batch / s.partBatches) }, func(result R) error {
		err := w.add(partEntry[R]{Result: result})
		if w.entries == s.partBatches {
			w.flush("")
		}
		return err
	})
	hasFailed = ctx.Err() == nil && IsPermanent(ProgramError(err))
	if hasFailed {
		err = w.add(partEntry[R]{Failure: err.Error()})
	}
	if err == nil && (hasFailed || w.part == batches/s.partBatches) {
		w.flush(lastSuffix)
	}
	if uploadErr := uploads.Wait(); uploadErr != nil {
		return false, uploadErr
	}
	return hasFailed, err
}

// partWriter encodes the wanted parts of a segment, one after another.
type partWriter[R any] struct {
	isWanted func(part int) bool
	store    func(name string, content []byte)

	part, entries int
	content       *bytes.Buffer
	encoder       *gob.Encoder
}

// advance starts the next wanted part.
func (w *partWriter[R]) advance() {
	w.part++
	for !w.isWanted(w.part) {
		w.part++
	}
	w.entries, w.content = 0, new(bytes.Buffer)
	w.encoder = gob.NewEncoder(w.content)
}

func (w *partWriter[R]) add(entry partEntry[R]) error {
	w.entries++
	return w.encoder.Encode(entry)
}

func (w *partWriter[R]) flush(suffix string) {
	w.store(strconv.Itoa(w.part)+suffix, w.content.Bytes())
	w.advance()
}

// fetchedPart is a part on its way to the consumer.
type fetchedPart[R any] struct {
	first   batchPosition
	key     string
	entries []partEntry[R]
}

// consumeParts consumes the parts of all workers as they appear.
func (s sharedPass[R]) consumeParts(ctx context.Context) error {
	newWorker := func() func(context.Context, *fetchedPart[R]) error { return s.fetch }
	return inOrder(ctx, partRequests, s.awaitParts, newWorker, func(part *fetchedPart[R]) error {
		for i, entry := range part.entries {
			at := batchPosition{part.first.Segment, part.first.Batch + i}
			if entry.Failure != "" {
				return Permanent(errors.New(entry.Failure))
			} else if at.Batch < s.firstBatch(at.Segment) {
				continue
			}
			if err := s.consume(at, entry.Result); err != nil {
				return err
			}
		}
		return nil
	})
}

// awaitParts sends each part once it is stored. The leader replaces a worker that is lost, or fails the attempt.
func (s sharedPass[R]) awaitParts(ctx context.Context, send func(*fetchedPart[R]) error) (err error) {
	for segment := s.start.Segment; segment < s.segments; segment++ {
		var stored map[int]string
		for part, isLast := s.firstBatch(segment)/s.partBatches, false; !isLast; part++ {
			for pause := time.Duration(0); stored[part] == ""; pause = min(max(2*pause, minPartPause), maxPartPause) {
				if !wait.Sleep(ctx, pause) {
					return context.Cause(ctx)
				}
				if stored, err = s.storedParts(ctx, segment); err != nil {
					return err
				}
			}
			if err := send(&fetchedPart[R]{first: batchPosition{segment, part * s.partBatches}, key: stored[part]}); err != nil {
				return err
			}
			isLast = strings.HasSuffix(stored[part], lastSuffix)
		}
	}
	return nil
}

func (s sharedPass[R]) fetch(ctx context.Context, part *fetchedPart[R]) error {
	content, err := s.workers.store.Get(ctx, part.key, maxPartBytes)
	if err != nil {
		return err
	}
	if content, err = zstd.DecodeTo(nil, content); err != nil {
		return err
	}
	for decoder := gob.NewDecoder(bytes.NewReader(content)); ; {
		var entry partEntry[R]
		if err := decoder.Decode(&entry); err == io.EOF {
			return nil
		} else if err != nil {
			return fmt.Errorf("%s: %w", part.key, err)
		}
		part.entries = append(part.entries, entry)
	}
}
