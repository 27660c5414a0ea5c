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

	"github.com/weir-ml/weir/checkpoint/tablestore"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/internal/wait/backoff"
	"github.com/weir-ml/weir/internal/wait/readahead"
	"github.com/weir-ml/weir/model/sparse"
)

// chunksInFlight is the number of chunks that a Writer buffers at a time. Most are waiting for the disk, which is
// faster with concurrent writes.
const chunksInFlight = 16

// scrubDecoders is how many chunks Reusable verifies at once, while training needs the other CPUs.
const scrubDecoders = 4

// Writer writes checkpoint parts. A process should share one Writer, because it bounds resource use: it leaves one CPU
// free for training and buffers at most 2×chunksInFlight chunks. It is safe for concurrent use.
type Writer struct {
	store   blob.Store
	encoder *zstd.Encoder
	cpu     blob.CPULimiter   // CPU semaphore, held to copy, hash, compress or write a chunk
	buffers chan *chunkBuffer // pool of buffers for chunks in flight

	// Failed is called with each store error and the backoff before the retry. If it is nil, there are no retries.
	Failed func(err error, backoff time.Duration)

	// Written, if not nil, is called with the checkpoint version each time a chunk becomes durable.
	Written func(version uint64)
	// Yield, if not nil, is called before each piece of CPU-bound work, and may delay it.
	Yield func()
	// Damaged, if not nil, is called with the error of each chunk that Reusable finds damaged.
	Damaged func(err error)
	// MostNamed limits the chunks of a part that are listed inline in the manifest; see Contents. Zero selects a
	// default that respects manifest and message size limits.
	MostNamed int

	baseMu sync.Mutex // guards base; held while loading it
	base   *base

	anchorMu sync.Mutex // guards anchored; held while writing an anchor
	anchored string     // the key of the latest checkpoint that has written the anchor

	mu          sync.Mutex                   // guards compression and its values
	compression map[string]*compressionStats // by kind of data
}

// chunkBuffer holds the raw and compressed bytes of a chunk.
type chunkBuffer struct{ raw, stored []byte }

// base is a committed checkpoint whose chunks can be reused.
type base struct {
	key      string
	manifest *Manifest        // nil if missing or corrupt
	inline   map[string]Chunk // chunks listed inline, by digest; immutable
}

// NewWriter returns a Writer that writes to store.
func NewWriter(store blob.Store) (*Writer, error) {
	cpus := max(runtime.GOMAXPROCS(0)-1, 1)
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(chunkBytes),
		zstd.WithEncoderConcurrency(cpus), zstd.WithEncoderCRC(false))
	if err != nil {
		return nil, fmt.Errorf("checkpoint: %w", err)
	}
	w := &Writer{
		store: store, encoder: encoder, cpu: make(blob.CPULimiter, cpus), buffers: make(chan *chunkBuffer, chunksInFlight),
		compression: make(map[string]*compressionStats),
	}
	for range chunksInFlight {
		w.buffers <- new(chunkBuffer)
	}
	return w, nil
}

// WritePart writes a partition's state with a temporary Writer.
func WritePart(ctx context.Context, store blob.Store, s State, base string) (Part, error) {
	w, err := NewWriter(store)
	if err != nil {
		return Part{}, err
	}
	return w.WritePart(ctx, s, base)
}

// AcquireCPU must precede each piece of CPU-bound work for a checkpoint. Together, these pieces leave one CPU to training.
func (w *Writer) AcquireCPU() (release func()) {
	release = w.cpu.Acquire()
	if w.Yield != nil {
		w.Yield()
	}
	return release
}

// WritePart writes a partition's state. When it returns, all chunks are durable and the part is ready for Commit.
//
// base is the key of a committed manifest of the same training job, or empty. Chunks with identical content are reused
// from it. It must be the latest manifest known to the caller, because Sweep relies on that for safety.
func (w *Writer) WritePart(ctx context.Context, s State, base string) (Part, error) {
	part := s.newPart()
	part.Base = versionOf(base)
	p := &partWriter{Writer: w, training: s.Training, version: s.Version, isLast: s.IsLast}
	var err error
	if p.inline, p.spilled, err = w.baseChunks(ctx, base, int(s.Partition)); err != nil {
		return Part{}, err
	}
	p.group, p.ctx = errgroup.WithContext(blob.WithCPULimiter(ctx, w.cpu))
	if err = p.anchor(part); err == nil {
		err = p.writeSlots(&s, part.Values, part.Slots)
	}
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
	if waitErr := p.group.Wait(); err == nil || (waitErr != nil && errors.Is(err, context.Canceled)) {
		err = waitErr // the root cause of the cancellation
	}
	for i, chunks := range tables {
		for _, chunk := range chunks {
			part.Tables[i].add(*chunk)
		}
	}
	if err == nil {
		err = p.spillLists(ctx, &part, s.Partitions)
	}
	if err != nil {
		return Part{}, fmt.Errorf("checkpoint: write partition %d of %s at step %d: %w", s.Partition, s.Training, s.Version, err)
	}
	return part, nil
}

// Reusable reports which chunks of a table the part for s may keep. Those are the chunks of base, which is as for WritePart,
// and the ones in other directories than dir, which the job must hold (H9). It verifies a sample, and rejects damaged ones.
// The samples of 16 successive rounds cover all chunks.
func (w *Writer) Reusable(ctx context.Context, s State, base, dir string, chunks []Chunk, round int) ([]bool, error) {
	p := &partWriter{Writer: w, training: s.Training, version: s.Version, isLast: s.IsLast}
	var err error
	if p.inline, p.spilled, err = w.baseChunks(ctx, base, int(s.Partition)); err != nil {
		return nil, err
	}
	isReusable := make([]bool, len(chunks))
	var sample []int // indexes of chunks
	for i, chunk := range chunks {
		known := p.baseChunk(chunk.SHA256, dir)
		isHeld := dir != "" && chunk.Dir != "" && chunk.Dir != dir
		isReusable[i] = isHeld || (known != nil && known.Key(s.Training) == chunk.Key(s.Training))
		if isReusable[i] && (s.IsLast || scrubRound(chunk) == round%scrubOneIn) {
			sample = append(sample, i)
		}
	}
	d := newDecoders(scrubDecoders)
	defer d.close()
	return isReusable, readahead.Each(ctx, len(sample), readahead.AtMost(chunkBytes), func(ctx context.Context, i int) error {
		return w.retry(ctx, func() error {
			err := d.load(ctx, w.store, s.Training, chunkRead{chunk: chunks[sample[i]]})
			if !errors.Is(err, ErrDamaged) {
				return err
			}
			isReusable[sample[i]] = false
			if w.Damaged != nil {
				w.Damaged(err)
			}
			return nil
		})
	})
}

// partWriter writes the chunks of a part.
type partWriter struct {
	*Writer
	training string
	version  uint64
	isLast   bool             // see State.IsLast
	inline   map[string]Chunk // the base's inline chunks, by digest
	spilled  map[string]Chunk // the base's chunks in this partition's Contents, by digest
	group    *errgroup.Group  // writes in flight
	ctx      context.Context  // the group's context
}

// anchor records that the job uses its table directory, if it does. The parts of a checkpoint share one write. The next
// checkpoint repeats it, because the anchor is deleted with the job's checkpoints.
func (p *partWriter) anchor(part Part) error {
	i := slices.IndexFunc(part.Tables, func(t TablePart) bool { return t.Dir != "" })
	if i < 0 {
		return nil
	}
	p.anchorMu.Lock()
	defer p.anchorMu.Unlock()
	key := Key(p.training, part.Version, part.Lineage)
	if p.anchored == key {
		return nil
	}
	if err := p.retry(p.ctx, func() error { return tablestore.Dir(part.Tables[i].Dir).Anchor(p.ctx, p.store) }); err != nil {
		return err
	}
	p.anchored = key
	return nil
}

// writeSlots starts writing all slots. The chunks are complete once p.group finishes.
//
// The parameters come last: the next update has to copy whatever optimizer state is still unwritten.
func (p *partWriter) writeSlots(s *State, values int, slots [][]Chunk) error {
	for n := range slots {
		i := (n + 1) % len(slots)
		chunks := slots[i]
		for c := range chunks {
			offset := c * chunkValues
			size := min(chunkValues, values-offset)
			err := p.write(fmt.Sprintf("slot %d", i), "", &chunks[c], func(raw []byte) ([]byte, error) {
				raw = slices.Grow(raw, size*valueBytes)[:size*valueBytes]
				if s.Live != nil {
					return raw, s.Live.Read(wire.Floats(raw), i, offset)
				}
				copy(raw, wire.Bytes(s.Slots[i][offset:offset+size]))
				return raw, nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// writeRows starts writing an in-memory table.
func (p *partWriter) writeRows(table int, rows *sparse.Rows) (chunks []*Chunk, err error) {
	for piece := range splitRows(rows) {
		chunk := new(Chunk)
		chunks = append(chunks, chunk)
		if err := p.writePiece(table, "", chunk, piece); err != nil {
			return nil, err
		}
	}
	return chunks, nil
}

// writePieces starts writing the changed pieces of a live table.
func (p *partWriter) writePieces(table int, t *LiveTable) (chunks []*Chunk, err error) {
	for i := range t.Kept {
		chunks = append(chunks, &t.Kept[i])
	}
	previous := t.Chunks
	t.Chunks = make([]Chunk, t.Pieces)
	for i := range t.Chunks {
		chunk := &t.Chunks[i]
		if i < len(previous) && !t.Changed(i) {
			if known := p.baseChunk(previous[i].SHA256, t.Dir); known != nil && !p.shouldScrub(*known) {
				*chunk, chunks = *known, append(chunks, chunk)
				continue
			}
		}
		release := p.AcquireCPU()
		rows, err := t.Read(i)
		release()
		if err == nil && len(rows.Keys) > 0 {
			chunks = append(chunks, chunk)
			err = p.writePiece(table, t.Dir, chunk, rows)
		}
		if err != nil {
			return nil, err
		}
	}
	return chunks, nil
}

func (p *partWriter) writePiece(table int, dir string, chunk *Chunk, rows *sparse.Rows) error {
	return p.write(fmt.Sprintf("table %d", table), dir, chunk, func(raw []byte) ([]byte, error) { return encodeRows(raw, rows), nil })
}

// write calls fill with a pooled buffer, then hashes, compresses and stores the result in the background. dir is
// the Chunk.Dir of a new chunk.
func (p *partWriter) write(kind, dir string, chunk *Chunk, fill func(raw []byte) ([]byte, error)) (err error) {
	var buf *chunkBuffer
	select {
	case buf = <-p.buffers:
	case <-p.ctx.Done():
		return context.Cause(p.ctx)
	}
	release := p.AcquireCPU()
	buf.raw, err = fill(buf.raw[:0])
	release()
	if err != nil {
		p.buffers <- buf
		return err
	}
	p.group.Go(func() error {
		defer func() { p.buffers <- buf }()
		known := p.prepare(kind, dir, chunk, buf)
		err := p.retry(p.ctx, func() error { return p.storeChunk(chunk, buf, known) })
		if err == nil && p.Written != nil {
			p.Written(p.version)
		}
		return err
	})
	return nil
}

// prepare does the CPU-bound work: hashing and, if needed, compression. It returns the base's chunk with the same
// content, or nil.
func (p *partWriter) prepare(kind, dir string, chunk *Chunk, r *chunkBuffer) (known *Chunk) {
	defer p.AcquireCPU()()
	*chunk = Chunk{SHA256: digest(r.raw), Born: p.version, Bytes: len(r.raw), Dir: dir}
	known = p.baseChunk(chunk.SHA256, dir)
	if known != nil && !p.shouldScrub(*known) {
		return known
	}
	r.stored = p.compress(kind, r.stored[:0], r.raw)
	chunk.Stored = len(r.stored)
	return known
}

// baseChunk returns the base's chunk with the given digest and all its rows, or nil. A chunk that has a directory can
// replace only one that would have a directory too.
func (p *partWriter) baseChunk(digest, dir string) *Chunk {
	chunk, ok := p.inline[digest]
	if !ok {
		chunk, ok = p.spilled[digest]
	}
	if !ok || (dir == "" && chunk.Dir != "") {
		return nil
	}
	chunk.Omit = ""
	return &chunk
}

// scrubOneIn is the sampling rate for verifying reused chunks. Verifying all would cost as much as rewriting them, and
// verifying none would propagate corruption to every later checkpoint.
const scrubOneIn = 16

// shouldScrub reports whether to verify a reused chunk. The sample differs for each version.
func (p *partWriter) shouldScrub(chunk Chunk) bool {
	sum := sha256.Sum256(fmt.Append(nil, chunk.SHA256, p.version))
	return p.isLast || sum[0]%scrubOneIn == 0
}

// scrubRound returns the round in which Reusable verifies a chunk.
func scrubRound(chunk Chunk) int { return int(sha256.Sum256([]byte(chunk.SHA256))[0]) % scrubOneIn }

// storeChunk makes a chunk durable, reusing known if it is not nil.
func (p *partWriter) storeChunk(chunk *Chunk, r *chunkBuffer, known *Chunk) error {
	if known != nil {
		if p.shouldScrub(*known) {
			// Replace the chunk if it has been corrupted since it was written.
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
	key := chunk.Key(p.training)
	created, err := p.store.Create(p.ctx, key, r.stored)
	if err != nil || created {
		return err
	}
	// The key exists: another partition has the same content, or this is a retry. Overwrite it if it is corrupt.
	if _, err := readChunk(p.ctx, p.store, p.training, *chunk); err != nil && !errors.Is(err, ErrDamaged) {
		return err
	} else if err == nil && chunk.Dir == "" { // A chunk in a directory may be old garbage, which a write protects.
		return nil
	}
	return p.store.Put(p.ctx, key, r.stored)
}

// retry calls f with exponential backoff until it succeeds or ctx is done. If w.Failed is nil, it calls f once.
func (w *Writer) retry(ctx context.Context, f func() error) error {
	for attempt := 1; ; attempt++ {
		err := f()
		if err == nil || w.Failed == nil || ctx.Err() != nil {
			return err
		}
		pause := backoff.Exponential{Initial: 100 * time.Millisecond, Max: 5 * time.Second}.Delay(attempt)
		w.Failed(err, pause)
		if !wait.Sleep(ctx, pause) {
			return err
		}
	}
}

// baseChunks indexes the base's chunks by digest: those listed inline in its manifest, and those listed in the
// partition's Contents. A missing or corrupt base has no chunks.
func (w *Writer) baseChunks(ctx context.Context, key string, partition int) (inline, spilled map[string]Chunk, err error) {
	if key == "" {
		return nil, nil, nil
	}
	b, err := w.readBase(ctx, key)
	if err != nil || b.manifest == nil || partition >= len(b.manifest.Parts) || b.manifest.Parts[partition].Contents == nil {
		return b.inline, nil, err
	}
	spilled = make(map[string]Chunk)
	err = w.retry(ctx, func() error {
		for chunk, err := range b.manifest.chunksOf(ctx, w.store, partition) {
			if errors.Is(err, ErrDamaged) {
				return nil
			} else if err != nil {
				return err
			}
			spilled[chunk.SHA256] = chunk
		}
		return nil
	})
	return b.inline, spilled, err
}

// readBase returns the base manifest, which is cached so that all parts of a checkpoint share one read.
func (w *Writer) readBase(ctx context.Context, key string) (*base, error) {
	w.baseMu.Lock()
	defer w.baseMu.Unlock()
	if w.base != nil && w.base.key == key {
		return w.base, nil
	}
	b := &base{key: key, inline: make(map[string]Chunk)}
	err := w.retry(ctx, func() (err error) {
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
				b.inline[chunk.SHA256] = chunk
			}
		}
	}
	w.base = b
	return b, nil
}

// compressionStats tracks how well one kind of data, such as a slot, compresses.
type compressionStats struct {
	incompressible bool // the last attempt saved too little
	chunks         int  // chunks seen
}

// recompressOneIn is the sampling rate at which compression is retried on poorly compressible data.
const recompressOneIn = 16

// compress appends the stored form of a chunk to dst. Trained parameters barely compress, so data that does not shrink
// by an eighth is stored uncompressed.
func (w *Writer) compress(kind string, dst, raw []byte) []byte {
	w.mu.Lock()
	stats := w.compression[kind]
	if stats == nil {
		stats = new(compressionStats)
		w.compression[kind] = stats
	}
	stats.chunks++
	shouldCompress := !stats.incompressible || stats.chunks%recompressOneIn == 0
	w.mu.Unlock()
	if shouldCompress {
		dst = w.encoder.EncodeAll(raw, dst)
		incompressible := len(dst) > len(raw)/8*7
		w.mu.Lock()
		stats.incompressible = incompressible
		w.mu.Unlock()
		if !incompressible {
			return dst
		}
	}
	return appendFrame(dst[:0], raw)
}

// appendFrame appends raw as a zstd frame of uncompressed blocks (RFC 8878, section 3.1.1), so readers need no special
// case.
func appendFrame(dst, raw []byte) []byte {
	const (
		magic         = 0xFD2FB528
		singleSegment = 1 << 5
		fourByteSize  = 2 << 6 // The content size field has four bytes.
		maxBlockBytes = 128 << 10
		last          = 1
		sizeShift     = 3 // The block size follows the block type, which is 0 (raw).
	)
	dst = slices.Grow(dst, len(raw)+maxOverhead)
	dst = binary.LittleEndian.AppendUint32(dst, magic)
	dst = append(dst, singleSegment|fourByteSize)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(raw)))
	for {
		size := min(len(raw), maxBlockBytes)
		header := uint32(size) << sizeShift
		if size == len(raw) {
			header |= last
		}
		dst = append(dst, byte(header), byte(header>>8), byte(header>>16))
		dst = append(dst, raw[:size]...)
		raw = raw[size:]
		if len(raw) == 0 {
			return dst
		}
	}
}
