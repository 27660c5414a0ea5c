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
	"slices"
	"strings"

	"github.com/klauspost/compress/gzip"

	"github.com/weir-ml/weir/internal/blob"
)

const (
	format = 1
	// root is the folder of all points in a store.
	root = "points/"
	// maxChunkBytes bounds a chunk, compressed and in clear text.
	maxChunkBytes = 64 << 20
	// fullChunk is the clear text from which on another chunk begins. A line may have a megabyte more.
	fullChunk = maxChunkBytes / 2
	// manyPoints are worth the memory that it takes to compress them well.
	manyPoints  = 1000
	linesSuffix = ".jsonl.gz"
)

// Chunk is what is reported at once.
type Chunk struct {
	// Lineage grows when work is repeated, and After is the last step that it does not repeat.
	Lineage uint32
	After   uint64
	// Points are in the order of their steps.
	Points []Point
}

// Folder returns where the points of a run are, for whoever deletes them.
func Folder(run string) string { return root + run + "/" }

type head struct {
	Format  int    `json:"format"`
	Lineage uint32 `json:"lineage"`
	After   uint64 `json:"after"`
}

// Write stores a chunk of a step, or several if it is large. A chunk without points is nothing.
func Write(ctx context.Context, store blob.Store, run, step string, c Chunk) error {
	for i := range c.Points { // One that no reader takes would spoil all that was told of the step.
		if err := c.Points[i].check(); err != nil {
			return fmt.Errorf("points: %w", err)
		}
	}
	if len(c.Points) >= manyPoints {
		s := new(Series)
		s.add(c)
		content, err := s.encodeColumns(columnsHead{After: c.After})
		if err != nil {
			return fmt.Errorf("points: %w", err)
		}
		if len(content) <= maxChunkBytes {
			_, err = create(ctx, store, run, step, nameOf(c.Lineage, s.First(), s.Last()), columnsSuffix, content)
			return err
		}
	}
	return writeParts(ctx, store, run, step, c, fullChunk)
}

// writeParts begins another object when one has so many bytes of clear text.
func writeParts(ctx context.Context, store blob.Store, run, step string, c Chunk, full int) error {
	for len(c.Points) > 0 {
		content, written, err := encode(c, full)
		if err != nil {
			return fmt.Errorf("points: %w", err)
		}
		if _, err := create(ctx, store, run, step, nameOf(c.Lineage, c.Points[0].Step, c.Points[written-1].Step), linesSuffix, content); err != nil {
			return err
		}
		c.Points = c.Points[written:]
	}
	return nil
}

// create stores an object under the first free name, and returns its key.
func create(ctx context.Context, store blob.Store, run, step, name, suffix string, content []byte) (key string, err error) {
	for copy := 1; ; copy++ { // Something else may have been told of these steps.
		key := fmt.Sprintf("%s%s/%s-%03d%s", Folder(run), step, name, copy, suffix)
		if created, err := store.Create(ctx, key, content); err != nil || created {
			return key, err
		}
		if there, err := store.Get(ctx, key, maxChunkBytes); err != nil || bytes.Equal(there, content) {
			return key, err
		}
	}
}

func nameOf(lineage uint32, first, last uint64) string {
	return fmt.Sprintf("%06d-%012d-%012d", lineage, first, last)
}

// encode writes as many of the first points as a chunk has room for.
func encode(c Chunk, full int) (content []byte, written int, err error) {
	var b bytes.Buffer
	w, err := gzip.NewWriterLevel(&b, gzip.StatelessCompression)
	if err != nil {
		return nil, 0, err
	}
	text, err := json.Marshal(head{format, c.Lineage, c.After})
	if err != nil {
		return nil, 0, err
	}
	text = append(text, '\n')
	for ; written < len(c.Points) && len(text) < full; written++ {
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
	var h head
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

// Read returns what was reported of a step. A chunk that disappears meanwhile was joined with others: then it reads anew.
func Read(ctx context.Context, store blob.Store, run, step string) (*Series, error) {
	for {
		s, _, err := read(ctx, store, run, step)
		if !errors.Is(err, blob.ErrNotFound) {
			return s, err
		}
	}
}

func read(ctx context.Context, store blob.Store, run, step string) (*Series, []blob.Object, error) {
	objects, err := store.List(ctx, Folder(run)+step+"/")
	if err != nil {
		return nil, nil, err
	}
	s := new(Series)
	for _, object := range objects { // The order of keys is that of lineages, then of steps.
		if err := s.load(ctx, store, object.Key); err != nil {
			return nil, nil, err
		}
	}
	return s, objects, nil
}

// load adds an object.
func (s *Series) load(ctx context.Context, store blob.Store, key string) error {
	content, err := store.Get(ctx, key, maxChunkBytes)
	if err != nil {
		return err
	}
	if strings.HasSuffix(key, columnsSuffix) {
		var other *Series
		var head columnsHead
		if other, head, err = decodeColumns(content); err == nil {
			s.take(other, head)
		}
	} else {
		var c Chunk
		if c, err = decode(content); err == nil {
			s.add(c)
		}
	}
	if err != nil {
		return fmt.Errorf("points: read %s: %w", key, err)
	}
	return nil
}

// fewChunks are not worth joining.
const fewChunks = 8

// Join makes one object of many chunks, when no more will come.
func Join(ctx context.Context, store blob.Store, run, step string) error {
	s, objects, err := read(ctx, store, run, step)
	if err != nil || len(objects) <= fewChunks || s.Len() == 0 {
		return err
	}
	content, err := s.encodeColumns(columnsHead{Whole: true})
	if err != nil {
		return fmt.Errorf("points: %w", err)
	}
	if len(content) > maxChunkBytes {
		return nil // Chunks are read as well, if more slowly.
	}
	// It says the same as all that it was made of, so readers may find some of that beside it.
	written, err := create(ctx, store, run, step, nameOf(s.lineage, s.steps[0], s.Last()), columnsSuffix, content)
	if err != nil {
		return err
	}
	for _, object := range objects {
		if object.Key != written { // It may have been joined before, and not to the end.
			err = errors.Join(err, store.Delete(ctx, object.Key))
		}
	}
	return err
}

// Steps returns the names of the steps of a run that have reported something.
func Steps(ctx context.Context, store blob.Store, run string) ([]string, error) {
	objects, err := store.List(ctx, Folder(run))
	if err != nil {
		return nil, err
	}
	var steps []string
	for _, object := range objects {
		step, _, _ := strings.Cut(strings.TrimPrefix(object.Key, Folder(run)), "/")
		if !strings.HasSuffix(step, ledgerSuffix) && (len(steps) == 0 || steps[len(steps)-1] != step) {
			steps = append(steps, step)
		}
	}
	return steps, nil
}
