package checkpoint

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/sparse"
	"github.com/weir-ml/weir/internal/transport/wire"
)

// chunksInFlight is how many chunks of a Writer are in memory at once. Most of them wait for the disk, which is faster with several.
const chunksInFlight = 16

// Writer writes parts of checkpoints. All of a process share one: it leaves a processor to those who train, and its memory is
// chunksInFlight times two chunks. Its methods may be called from several goroutines.
type Writer struct {
	store   blob.Store
	encoder *zstd.Encoder
	turns   blob.Turns // one for each chunk that is copied, hashed, compressed or handed to the system
	rooms   chan *room // for chunks that are on their way

	// Failed is told why the store has not taken something, before it is tried again after a pause. Without it the first error ends
	// the writing.
	Failed func(err error, pause time.Duration)

	// Written is told of the version of each chunk that has become durable; nil for nobody.
	Written func(version uint64)
	// MostNamed is how many chunks of a part stand in the manifest itself, see Contents; 0 means what readers and messages can take.
	MostNamed int

	reading sync.Mutex // guards base; held while one is read
	base    *base

	mu    sync.Mutex       // guards gains and what it holds
	gains map[string]*gain // by kind of values
}

// room is the memory of a chunk.
type room struct{ raw, stored []byte }

// base is a committed checkpoint whose chunks are used again.
type base struct {
	key      string
	manifest *Manifest        // nil if it is gone or damaged
	named    map[string]Chunk // those that the manifest names itself, by their digest; never changed
}

// NewWriter returns a writer.
func NewWriter(store blob.Store) (*Writer, error) {
	processors := max(runtime.GOMAXPROCS(0)-1, 1)
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(chunkBytes),
		zstd.WithEncoderConcurrency(processors), zstd.WithEncoderCRC(false))
	if err != nil {
		return nil, fmt.Errorf("checkpoint: %w", err)
	}
	w := &Writer{
		store: store, encoder: encoder, turns: make(blob.Turns, processors), rooms: make(chan *room, chunksInFlight),
		gains: make(map[string]*gain),
	}
	for range chunksInFlight {
		w.rooms <- new(room)
	}
	return w, nil
}

// WritePart writes a partition's state by a writer of its own.
func WritePart(ctx context.Context, store blob.Store, s State, base string) (Part, error) {
	w, err := NewWriter(store)
	if err != nil {
		return Part{}, err
	}
	return w.WritePart(ctx, s, base)
}

// WritePart writes a partition's state. When it returns, every chunk is durable, and the part only needs a manifest.
//
// base is the key of a committed manifest of the training, whose chunks are used again where the content is the same; empty
// for none. It must be the newest that the writer knows: what may be deleted depends on it, see Sweep.
func (w *Writer) WritePart(ctx context.Context, s State, base string) (Part, error) {
	part := s.describe()
	part.Base = versionOf(base)
	p := &partWriter{Writer: w, training: s.Training, version: s.Version}
	var err error
	if p.named, p.listed, err = w.knownChunks(ctx, base, int(s.Partition)); err != nil {
		return Part{}, err
	}
	p.group, p.ctx = errgroup.WithContext(blob.InTurns(ctx, w.turns))
	err = p.writeSlots(&s, part.Values, part.Slots)
	var tables [][]*Chunk
	for i := 0; i < len(part.Tables) && err == nil; i++ {
		var chunks []*Chunk
		if s.Live != nil {
			chunks, err = p.writePieces(i, &s.Live.Tables[i])
		} else {
			chunks, err = p.writeRows(i, &s.Tables[i])
		}
		tables = append(tables, chunks)
	}
	if waitErr := p.group.Wait(); err == nil || waitErr != nil && errors.Is(err, context.Canceled) {
		err = waitErr // the reason why the others were cancelled
	}
	for i, chunks := range tables {
		for _, chunk := range chunks {
			part.Tables[i].add(*chunk)
		}
	}
	if err == nil {
		err = p.shorten(ctx, &part, s.Partitions)
	}
	if err != nil {
		return Part{}, fmt.Errorf("checkpoint: write partition %d of %s at step %d: %w", s.Partition, s.Training, s.Version, err)
	}
	return part, nil
}

// partWriter writes the chunks of a part.
type partWriter struct {
	*Writer
	training string
	version  uint64
	named    map[string]Chunk // that the base names itself, by their digest
	listed   map[string]Chunk // of the same partition in the base, if their lists are apart
	group    *errgroup.Group  // of the chunks on their way
	ctx      context.Context  // of the group
}

// writeSlots begins to write all slots. The chunks are there when the group is done.
func (p *partWriter) writeSlots(s *State, values int, slots [][]Chunk) error {
	for i, chunks := range slots {
		for c := range chunks {
			first := c * chunkValues
			size := min(chunkValues, values-first)
			err := p.write(fmt.Sprintf("slot %d", i), &chunks[c], func(raw []byte) ([]byte, error) {
				raw = slices.Grow(raw, size*valueBytes)[:size*valueBytes]
				if s.Live != nil {
					return raw, s.Live.Read(wire.Floats(raw), i, first)
				}
				copy(raw, wire.Bytes(s.Slots[i][first:first+size]))
				return raw, nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// writeRows begins to write a table that is in memory whole.
func (p *partWriter) writeRows(table int, rows *sparse.Rows) (chunks []*Chunk, err error) {
	for piece := range cutRows(rows) {
		chunk := new(Chunk)
		chunks = append(chunks, chunk)
		if err := p.writePiece(table, chunk, piece); err != nil {
			return nil, err
		}
	}
	return chunks, nil
}

// writePieces begins to write the pieces of a table that have changed.
func (p *partWriter) writePieces(table int, t *LiveTable) (chunks []*Chunk, err error) {
	before := t.Chunks
	t.Chunks = make([]Chunk, t.Pieces)
	for i := range t.Chunks {
		chunk := &t.Chunks[i]
		if i < len(before) && !t.Changed(i) {
			if known := p.known(before[i].SHA256); known != nil && !p.inspects(*known) {
				*chunk, chunks = *known, append(chunks, chunk)
				continue
			}
		}
		endTurn := p.turns.Take()
		rows, err := t.Read(i)
		endTurn()
		if err == nil && len(rows.Keys) > 0 {
			chunks = append(chunks, chunk)
			err = p.writePiece(table, chunk, rows)
		}
		if err != nil {
			return nil, err
		}
	}
	return chunks, nil
}

func (p *partWriter) writePiece(table int, chunk *Chunk, rows *sparse.Rows) error {
	return p.write(fmt.Sprintf("table %d", table), chunk, func(raw []byte) ([]byte, error) { return encodeRows(raw, rows), nil })
}

// write makes a chunk of what fill returns, in the memory that it gets, and does all else in the background.
func (p *partWriter) write(kind string, chunk *Chunk, fill func(raw []byte) ([]byte, error)) (err error) {
	var r *room
	select {
	case r = <-p.rooms:
	case <-p.ctx.Done():
		return context.Cause(p.ctx)
	}
	endTurn := p.turns.Take()
	r.raw, err = fill(r.raw[:0])
	endTurn()
	if err != nil {
		p.rooms <- r
		return err
	}
	p.group.Go(func() error {
		defer func() { p.rooms <- r }()
		known := p.prepare(kind, chunk, r)
		err := p.persist(p.ctx, func() error { return p.keep(chunk, r, known) })
		if err == nil && p.Written != nil {
			p.Written(p.version)
		}
		return err
	})
	return nil
}

// prepare does what takes a processor. It returns the chunk of the base with the same content, if there is one.
func (p *partWriter) prepare(kind string, chunk *Chunk, r *room) (known *Chunk) {
	defer p.turns.Take()()
	*chunk = Chunk{SHA256: digest(r.raw), Born: p.version, Bytes: len(r.raw)}
	if known = p.known(chunk.SHA256); known != nil && !p.inspects(*known) {
		return known
	}
	r.stored = p.compress(kind, r.stored[:0], r.raw)
	chunk.Stored = len(r.stored)
	return known
}

// known returns the chunk of the base with a digest, or nil.
func (p *partWriter) known(digest string) *Chunk {
	chunk, ok := p.named[digest]
	if !ok {
		chunk, ok = p.listed[digest]
	}
	if !ok {
		return nil
	}
	return &chunk
}

// inspectOneOf is the share of the chunks used again that are read first. All would cost as much as to write them anew, and none
// would let damage live on in every later checkpoint.
const inspectOneOf = 16

// inspects chooses other chunks for every version.
func (p *partWriter) inspects(chunk Chunk) bool {
	sum := sha256.Sum256(fmt.Append(nil, chunk.SHA256, p.version))
	return sum[0]%inspectOneOf == 0
}

// keep makes a chunk durable.
func (p *partWriter) keep(chunk *Chunk, r *room, known *Chunk) error {
	if known != nil {
		if p.inspects(*known) {
			// If the disk has damaged it since, a new one takes its place.
			if _, err := readChunk(p.ctx, p.store, p.training, *known); errors.Is(err, ErrDamaged) {
				known = nil
			} else if err != nil {
				return err
			}
		}
		if known != nil {
			*chunk = *known
			return nil
		}
	}
	key := chunkKey(p.training, *chunk)
	created, err := p.store.Create(p.ctx, key, r.stored)
	if err != nil || created {
		return err
	}
	// Another partition has the same content, or this is not the first try.
	if _, err := readChunk(p.ctx, p.store, p.training, *chunk); !errors.Is(err, ErrDamaged) {
		return err
	}
	return p.store.Put(p.ctx, key, r.stored)
}

const (
	firstPause   = 100 * time.Millisecond
	longestPause = 5 * time.Second
)

// persist calls f until it succeeds or ctx ends.
func (w *Writer) persist(ctx context.Context, f func() error) error {
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		err := f()
		if err == nil || w.Failed == nil || ctx.Err() != nil {
			return err
		}
		w.Failed(err, pause)
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return err
		}
	}
}

// knownChunks returns the chunks of the base by their digest: those that its manifest names, and those that only the lists of a partition
// have. A base that is gone or damaged has none.
func (w *Writer) knownChunks(ctx context.Context, key string, partition int) (named, listed map[string]Chunk, err error) {
	if key == "" {
		return nil, nil, nil
	}
	b, err := w.readBase(ctx, key)
	if err != nil || b.manifest == nil || partition >= len(b.manifest.Parts) || b.manifest.Parts[partition].Contents == nil {
		return b.named, nil, err
	}
	listed = make(map[string]Chunk)
	err = w.persist(ctx, func() error {
		for chunk, err := range b.manifest.chunksOf(ctx, w.store, partition) {
			if errors.Is(err, ErrDamaged) {
				return nil
			} else if err != nil {
				return err
			}
			listed[chunk.SHA256] = chunk
		}
		return nil
	})
	return b.named, listed, err
}

// readBase reads a manifest once for all parts of a checkpoint.
func (w *Writer) readBase(ctx context.Context, key string) (*base, error) {
	w.reading.Lock()
	defer w.reading.Unlock()
	if w.base != nil && w.base.key == key {
		return w.base, nil
	}
	b := &base{key: key, named: make(map[string]Chunk)}
	err := w.persist(ctx, func() (err error) {
		b.manifest, err = Read(ctx, w.store, key)
		if errors.Is(err, blob.ErrNotFound) || errors.Is(err, ErrDamaged) {
			return nil
		}
		return err
	})
	if err != nil {
		return &base{}, err
	}
	if b.manifest != nil {
		for _, part := range b.manifest.Parts {
			for chunk := range part.chunks() {
				b.named[chunk.SHA256] = chunk
			}
		}
	}
	w.base = b
	return b, nil
}

// gain is what compression has made of one kind of values, such as all parameters.
type gain struct {
	poor   bool // it was not worth its time when it was tried last
	chunks int  // since then
}

// tryOneOf is the share of poorly compressible chunks for which compression is tried again.
const tryOneOf = 16

// compress appends a chunk as it is stored. Trained parameters hardly shrink, and what does not save an eighth is stored as it is.
func (w *Writer) compress(kind string, dst, raw []byte) []byte {
	w.mu.Lock()
	g := w.gains[kind]
	if g == nil {
		g = new(gain)
		w.gains[kind] = g
	}
	g.chunks++
	try := !g.poor || g.chunks%tryOneOf == 0
	w.mu.Unlock()
	if try {
		dst = w.encoder.EncodeAll(raw, dst)
		poor := len(dst) > len(raw)/8*7
		w.mu.Lock()
		g.poor = poor
		w.mu.Unlock()
		if !poor {
			return dst
		}
	}
	return appendFrame(dst[:0], raw)
}

// appendFrame appends a frame of zstd that holds some bytes as they are, so that readers need not know of it (RFC 8878, 3.1.1).
func appendFrame(dst, raw []byte) []byte {
	const (
		magic        = 0xFD2FB528
		oneSegment   = 1 << 5
		sizeOfFour   = 2 << 6 // The content's size takes four bytes.
		mostInABlock = 128 << 10
		last         = 1
		sizeShift    = 3 // behind the type of the block, which is 0
	)
	dst = slices.Grow(dst, len(raw)+maxOverhead)
	dst = binary.LittleEndian.AppendUint32(dst, magic)
	dst = append(dst, oneSegment|sizeOfFour)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(raw)))
	for {
		size := min(len(raw), mostInABlock)
		header := uint32(size) << sizeShift
		if size == len(raw) {
			header |= last
		}
		dst = append(dst, byte(header), byte(header>>8), byte(header>>16))
		dst = append(dst, raw[:size]...)
		if raw = raw[size:]; len(raw) == 0 {
			return dst
		}
	}
}
