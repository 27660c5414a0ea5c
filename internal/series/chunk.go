package series

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"

	"github.com/weir-ml/weir/internal/blob"
)

const (
	format = 1
	// root is the key prefix of all metrics in a store.
	root = "points/"
	// maxChunkBytes limits the size of a chunk, both compressed and uncompressed.
	maxChunkBytes = 64 << 20
	// splitBytes is the uncompressed size at which a new chunk starts. The last line may exceed it by a megabyte.
	splitBytes = maxChunkBytes / 2
	// minColumnarPoints is the minimum number of points for which the columnar format is worth its encoder's memory.
	minColumnarPoints = 1000
	linesSuffix       = ".jsonl.gz"
)

// Chunk is a batch of points that are reported together.
type Chunk struct {
	// Lineage increases when training rolls back, and After is the last step that the rollback keeps.
	Lineage uint32
	After   uint64
	// Points are sorted by step.
	Points []Point
}

// Prefix returns the key prefix of a run's metrics, for garbage collection.
func Prefix(run string) string { return root + run + "/" }

type chunkHeader struct {
	Format  int    `json:"format"`
	Lineage uint32 `json:"lineage"`
	After   uint64 `json:"after"`
}

// Write stores a chunk of a step's metrics, split into several objects if it is large. It does nothing for an empty
// chunk.
func Write(ctx context.Context, store blob.Store, run, step string, c Chunk) error {
	for i := range c.Points { // One invalid point would make all of the step's metrics unreadable.
		if err := c.Points[i].check(); err != nil {
			return fmt.Errorf("metrics: %w", err)
		}
	}
	if len(c.Points) >= minColumnarPoints {
		s := new(Series)
		s.add(c)
		content, err := s.encodeColumns(columnsHeader{After: c.After})
		if err != nil {
			return fmt.Errorf("metrics: %w", err)
		}
		if len(content) <= maxChunkBytes {
			_, err = create(ctx, store, run, step, nameOf(c.Lineage, s.First(), s.Last()), columnsSuffix, content)
			return err
		}
	}
	return writeParts(ctx, store, run, step, c, splitBytes)
}

// writeParts writes a chunk as JSON lines, starting a new object after every maxBytes of uncompressed data.
func writeParts(ctx context.Context, store blob.Store, run, step string, c Chunk, maxBytes int) error {
	for len(c.Points) > 0 {
		content, written, err := encode(c, maxBytes)
		if err != nil {
			return fmt.Errorf("metrics: %w", err)
		}
		if _, err := create(ctx, store, run, step, nameOf(c.Lineage, c.Points[0].Step, c.Points[written-1].Step), linesSuffix, content); err != nil {
			return err
		}
		c.Points = c.Points[written:]
	}
	return nil
}

// create stores content under the first unused copy number and returns its key. It reuses an identical object, which
// makes retries idempotent.
func create(ctx context.Context, store blob.Store, run, step, name, suffix string, content []byte) (key string, err error) {
	for attempt := 1; ; attempt++ { // Another chunk may cover the same steps.
		key := fmt.Sprintf("%s%s/%s-%03d%s", Prefix(run), step, name, attempt, suffix)
		if created, err := store.Create(ctx, key, content); err != nil || created {
			return key, err
		}
		if existing, err := blob.Salvage(store.Get(ctx, key, maxChunkBytes)); err != nil || bytes.Equal(existing, content) {
			return key, err
		}
	}
}

func nameOf(lineage uint32, first, last uint64) string {
	return fmt.Sprintf("%06d-%012d-%012d", lineage, first, last)
}

// encode encodes the leading points of c, up to about maxBytes uncompressed, and returns how many it wrote.
func encode(c Chunk, maxBytes int) (content []byte, written int, err error) {
	var b bytes.Buffer
	w, err := gzip.NewWriterLevel(&b, gzip.StatelessCompression)
	if err != nil {
		return nil, 0, err
	}
	text, err := json.Marshal(chunkHeader{format, c.Lineage, c.After})
	if err != nil {
		return nil, 0, err
	}
	text = append(text, '\n')
	for ; written < len(c.Points) && len(text) < maxBytes; written++ {
		text = append(c.Points[written].appendTo(text), '\n')
	}
	_, err = w.Write(text)
	if err = errors.Join(err, w.Close()); err != nil {
		return nil, 0, err
	}
	return b.Bytes(), written, nil
}

func decode(content []byte) (Chunk, error) {
	r, err := gzip.NewReader(bytes.NewReader(content))
	if err != nil {
		return Chunk{}, err
	}
	lines := bufio.NewScanner(io.LimitReader(r, maxChunkBytes))
	lines.Buffer(nil, 1<<20)
	var h chunkHeader
	if !lines.Scan() {
		return Chunk{}, cmp.Or(lines.Err(), io.ErrUnexpectedEOF)
	}
	if err := json.Unmarshal(lines.Bytes(), &h); err != nil {
		return Chunk{}, err
	}
	if h.Format != format {
		return Chunk{}, fmt.Errorf("unsupported metrics file format %d: this release supports format %d", h.Format, format)
	}
	c := Chunk{Lineage: h.Lineage, After: h.After}
	for lines.Scan() {
		p, err := Parse(lines.Bytes())
		if err != nil {
			return Chunk{}, err
		}
		c.Points = append(c.Points, p)
	}
	if inOrder := func(a, b Point) int { return cmp.Compare(a.Step, b.Step) }; !slices.IsSortedFunc(c.Points, inOrder) {
		slices.SortStableFunc(c.Points, inOrder)
	}
	return c, lines.Err()
}

// Read returns the metrics of a step. It starts over if a concurrent Compact deletes a chunk.
func Read(ctx context.Context, store blob.Store, run, step string) (*Series, error) {
	for {
		s, _, err := read(ctx, store, run, step)
		if !errors.Is(err, blob.ErrNotFound) {
			return s, err
		}
	}
}

func read(ctx context.Context, store blob.Store, run, step string) (*Series, []blob.Object, error) {
	objects, err := store.List(ctx, Prefix(run)+step+"/")
	if err != nil {
		return nil, nil, err
	}
	s := new(Series)
	for _, object := range objects { // Keys sort by lineage, then by step.
		if err := s.load(ctx, store, object.Key, nil); err != nil {
			return nil, nil, err
		}
	}
	return s, objects, nil
}

// load reads a stored chunk and adds it to the series. If keep is not nil, it adds only the values for which keep returns
// true.
func (s *Series) load(ctx context.Context, store blob.Store, key string, keep func(step uint64, metric string) bool) error {
	content, err := store.Get(ctx, key, maxChunkBytes)
	if err != nil {
		return err
	}
	if strings.HasSuffix(key, columnsSuffix) {
		var other *Series
		var head columnsHeader
		if other, head, err = decodeColumns(content); err == nil {
			if keep != nil {
				other = other.selectRows(0, other.Len(), keep)
			}
			s.addColumns(other, head)
		}
	} else {
		var c Chunk
		if c, err = decode(content); err == nil {
			if keep != nil {
				c.Points = slices.DeleteFunc(c.Points, func(p Point) bool {
					maps.DeleteFunc(p.Values, func(name string, _ float64) bool { return !keep(p.Step, name) })
					return len(p.Values) == 0
				})
			}
			s.add(c)
		}
	}
	if err != nil {
		return &DecodeError{Key: key, Err: err}
	}
	return nil
}

// DecodeError reports a stored chunk that cannot be decoded. Unlike an error of the store, it is permanent.
type DecodeError struct {
	Key string
	Err error
}

func (e *DecodeError) Error() string { return fmt.Sprintf("metrics: read %s: %v", e.Key, e.Err) }
func (e *DecodeError) Unwrap() error { return e.Err }

// maxUncompactedChunks is the number of chunks up to which Compact does nothing.
const maxUncompactedChunks = 8

// Compact merges the chunks of a step into one object, unless the series is long. Call it when no more chunks will be
// written.
func Compact(ctx context.Context, store blob.Store, run, step string) error {
	if objects, err := store.List(ctx, Prefix(run)+step+"/"); err != nil || len(objects) <= maxUncompactedChunks || isLong(objects) {
		return err
	}
	s, objects, err := read(ctx, store, run, step)
	if err != nil || len(objects) <= maxUncompactedChunks || s.Len() == 0 {
		return err
	}
	content, err := s.encodeColumns(columnsHeader{Whole: true})
	if err != nil {
		return fmt.Errorf("metrics: %w", err)
	}
	if len(content) > maxChunkBytes {
		return nil // The separate chunks remain readable, only more slowly.
	}
	// The merged object is equivalent to its sources, so readers may safely see both.
	written, err := create(ctx, store, run, step, nameOf(s.lineage, s.steps[0], s.Last()), columnsSuffix, content)
	if err != nil {
		return err
	}
	for _, object := range objects {
		if object.Key != written { // An interrupted Compact may have written this object already.
			err = errors.Join(err, store.Delete(ctx, object.Key))
		}
	}
	return err
}

// Steps returns the names of the steps of a run that have reported metrics.
func Steps(ctx context.Context, store blob.Store, run string) ([]string, error) {
	objects, err := store.List(ctx, Prefix(run))
	if err != nil {
		return nil, err
	}
	var steps []string
	for _, object := range objects {
		step, _, _ := strings.Cut(strings.TrimPrefix(object.Key, Prefix(run)), "/")
		if !strings.Contains(step, ".") && (len(steps) == 0 || steps[len(steps)-1] != step) {
			steps = append(steps, step)
		}
	}
	return steps, nil
}

// ledgerSuffix is appended to a step's name to form its ledger directory. Step names contain no dots, so it cannot
// collide.
const ledgerSuffix = ".ledger"

// maxLedgerBytes limits the size of a ledger.
const maxLedgerBytes = 1 << 20

// PutLedger stores a step's time accounting so far. writer identifies the writer; the one that sorts last wins.
func PutLedger(ctx context.Context, store blob.Store, run, step, writer string, content []byte) error {
	return store.PutUnsynced(ctx, Prefix(run)+step+ledgerSuffix+"/"+writer+".json", content)
}

// Ledger returns the ledger of the last writer, or nil if there is none.
func Ledger(ctx context.Context, store blob.Store, run, step string) ([]byte, error) {
	objects, err := store.List(ctx, Prefix(run)+step+ledgerSuffix+"/")
	if err != nil || len(objects) == 0 {
		return nil, err
	}
	content, err := store.Get(ctx, objects[len(objects)-1].Key, maxLedgerBytes)
	if blob.IsLost(err) {
		return nil, nil // The run was deleted concurrently, or a power failure has damaged the unsynced object.
	}
	return content, err
}

// maxProfileBytes limits the size of a profile.
const maxProfileBytes = 256 << 20

func profileKey(run, step string) string { return Prefix(run) + step + ".profile" }

// PutProfile stores the timing of a training job; see package training/profile.
func PutProfile(ctx context.Context, store blob.Store, run, step string, content []byte) error {
	return store.PutUnsynced(ctx, profileKey(run, step), content)
}

// Profile returns what PutProfile has stored, or nil if there is nothing.
func Profile(ctx context.Context, store blob.Store, run, step string) ([]byte, error) {
	content, err := store.Get(ctx, profileKey(run, step), maxProfileBytes)
	if blob.IsLost(err) {
		return nil, nil
	}
	return content, err
}
