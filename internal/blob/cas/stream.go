package cas

import (
	"context"
	"crypto/sha256"
	"encoding"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"sync"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait/readahead"
)

// Writer is an io.Writer that stores content of any length. It is not safe for concurrent use.
type Writer struct {
	ctx    context.Context
	store  Store
	hasher hash.Hash
	bytes  int64
	chunks []string
	deps   []string
	full   [][]byte // complete chunks that are not stored yet, fewer than chunksAtOnce
	buffer []byte   // the current chunk, which follows them
	spare  [][]byte // empty buffers of stored chunks
	err    error    // of the first failed flush, after which the hash covers more than the chunks
}

// chunksAtOnce is how many chunks a Writer stores, and a sequential Reader loads, together. Both do so within a call, so
// they leave no request behind when they are abandoned.
const chunksAtOnce = 4

// Writer starts a new object, which exists once Close succeeds. An abandoned Writer needs no cleanup.
func (s Store) Writer(ctx context.Context) *Writer {
	return &Writer{ctx: ctx, store: s, hasher: sha256.New()}
}

func (w *Writer) Write(p []byte) (int, error) {
	if w.err != nil {
		return 0, w.err
	}
	written := len(p)
	w.hasher.Write(p)
	w.bytes += int64(len(p))
	for len(p) > 0 {
		if len(w.buffer) == ChunkBytes { // A full chunk ends only once more data follows it.
			w.endChunk()
		}
		if len(w.full) == chunksAtOnce {
			if err := w.flush(); err != nil {
				return 0, err
			}
		}
		if w.buffer == nil {
			w.buffer = w.newBuffer(len(p))
		}
		n := min(ChunkBytes-len(w.buffer), len(p))
		w.buffer, p = append(w.buffer, p[:n]...), p[n:]
	}
	return written, nil
}

// newBuffer returns an empty buffer for a chunk of which size bytes are at hand.
func (w *Writer) newBuffer(size int) (buffer []byte) {
	if len(w.spare) > 0 {
		buffer, w.spare = w.spare[0], w.spare[1:]
		return buffer
	}
	return make([]byte, 0, min(max(size, 64<<10), ChunkBytes))
}

func (w *Writer) endChunk() { w.full, w.buffer = append(w.full, w.buffer), nil }

// flush stores the complete chunks.
func (w *Writer) flush() error {
	if w.err != nil {
		return w.err
	}
	put := func(ctx context.Context, i int) (Ref, error) { return w.store.Put(ctx, w.full[i]) }
	for chunk, err := range readahead.InOrder(w.ctx, len(w.full), readahead.AtMost(ChunkBytes), put) {
		if err != nil {
			w.err = err
			return err
		}
		w.chunks = append(w.chunks, chunk.Digest)
	}
	for _, buffer := range w.full {
		w.spare = append(w.spare, buffer[:0])
	}
	w.full = nil
	return nil
}

// Close stores the remaining data and returns the Ref of the whole content.
func (w *Writer) Close() (Ref, error) {
	if len(w.chunks)+len(w.full) == 0 {
		return w.store.Put(w.ctx, w.buffer, w.deps...)
	}
	w.endChunk()
	if err := w.flush(); err != nil {
		return Ref{}, err
	}
	ref := Ref{hex.EncodeToString(w.hasher.Sum(nil)), w.bytes}
	return ref, w.store.join(w.ctx, ref.Digest, header{Bytes: ref.Bytes, Chunks: w.chunks, Needs: w.deps})
}

// Reader provides random access to an object. It verifies every chunk, and WriteTo also verifies the whole content.
// ReadAt is safe for concurrent use; Read is not.
type Reader struct {
	ctx    context.Context
	store  Store
	digest string
	header header
	offset int64 // position of the next Read

	content []byte // of an object without chunks
	cache   *chunkCache
}

func newReader(ctx context.Context, s Store, digest string, h header) *Reader {
	return &Reader{ctx: ctx, store: s, digest: digest, header: h, cache: new(chunkCache)}
}

// Open returns a Reader for an object. ctx applies to all of its reads.
func (s Store) Open(ctx context.Context, digest string) (*Reader, error) {
	if err := s.CheckRead(ctx, digest); err != nil {
		return nil, err
	}
	h, stored, err := s.read(ctx, digest)
	if err != nil {
		return nil, err
	}
	r := newReader(ctx, s, digest, h)
	if len(h.Chunks) == 0 {
		content, err := s.decodeLeaf(ctx, digest, h, stored)
		if err != nil {
			return nil, err
		}
		r.content = content
	}
	return r, nil
}

// Clone returns a Reader at the start of the same object, which shares the chunk cache of r. ctx applies to its reads.
func (r *Reader) Clone(ctx context.Context) *Reader {
	return &Reader{ctx: ctx, store: r.store, digest: r.digest, header: r.header, content: r.content, cache: r.cache}
}

// Digest returns the digest of the content.
func (r *Reader) Digest() string { return r.digest }

// Size returns the size of the content in bytes.
func (r *Reader) Size() int64 { return r.header.Bytes }

// Close implements io.Closer. It does nothing.
func (r *Reader) Close() error { return nil }

func (r *Reader) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if r.offset >= r.header.Bytes {
		return 0, io.EOF
	}
	// Stop at the chunk boundary, so that the caller gets data without waiting for the next chunk.
	n, err := r.ReadAt(p[:min(int64(len(p)), r.header.Bytes-r.offset, ChunkBytes-r.offset%ChunkBytes)], r.offset)
	r.offset += int64(n)
	return n, err
}

// Seek implements io.Seeker for Read.
func (r *Reader) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += r.offset
	case io.SeekEnd:
		offset += r.header.Bytes
	}
	if offset < 0 {
		return r.offset, errors.New("object: seek to a negative offset")
	}
	r.offset = offset
	return offset, nil
}

func (r *Reader) ReadAt(p []byte, offset int64) (n int, err error) {
	if offset < 0 {
		return 0, errors.New("object: read at a negative offset")
	}
	for n < len(p) {
		if offset >= r.header.Bytes {
			return n, io.EOF
		}
		chunk, err := r.chunk(int(offset/ChunkBytes), offset%ChunkBytes+int64(len(p)-n) >= ChunkBytes)
		if err != nil {
			return n, err
		}
		copied := copy(p[n:], chunk[offset%ChunkBytes:])
		n, offset = n+copied, offset+int64(copied)
	}
	return n, nil
}

// chunk returns the chunk with the given index, which the caller must not modify. toEnd is set if the caller reads its last byte.
func (r *Reader) chunk(index int, toEnd bool) ([]byte, error) {
	if len(r.header.Chunks) == 0 {
		return r.content, nil
	}
	for {
		chunk, claimed := r.cache.use(index, len(r.header.Chunks), toEnd)
		var loads sync.WaitGroup
		for _, c := range claimed {
			loads.Go(func() {
				c.content, c.err = r.load(r.ctx, c.index)
				r.cache.finish(c)
			})
		}
		loads.Wait()
		<-chunk.loaded
		if chunk.err == nil || len(claimed) > 0 { // Another call may have failed because its own context has ended.
			return chunk.content, chunk.err
		}
	}
}

// load reads and verifies a chunk, without the cache.
func (r *Reader) load(ctx context.Context, index int) (_ []byte, err error) {
	defer func() { err = r.store.noteDamage(ctx, r.digest, err) }() // An upload asks for the whole object first.
	digest := r.header.Chunks[index]
	h, stored, err := r.store.read(ctx, digest)
	if errors.Is(err, blob.ErrNotFound) {
		return nil, damaged(r.digest, "chunk %s is missing", digest)
	}
	if err != nil {
		return nil, err
	}
	content, err := r.store.decodeLeaf(ctx, digest, h, stored)
	if err != nil {
		return nil, err
	}
	if want := min(ChunkBytes, r.header.Bytes-int64(index)*ChunkBytes); int64(len(content)) != want {
		return nil, damaged(r.digest, "chunk %d has %d bytes, expected %d", index, len(content), want)
	}
	return content, nil
}

// WriteTo writes the whole content to w, and then returns ErrDamaged if it did not match the digest.
func (r *Reader) WriteTo(w io.Writer) (written int64, err error) {
	hasher := sha256.New()
	read := func(ctx context.Context, index int) ([]byte, error) {
		if len(r.header.Chunks) == 0 {
			return r.content, nil
		}
		return r.load(ctx, index)
	}
	for content, err := range readahead.InOrder(r.ctx, int(numChunks(r.header.Bytes)), readahead.AtMost(ChunkBytes), read) {
		if err != nil {
			return written, err
		}
		hasher.Write(content)
		n, err := w.Write(content)
		written += int64(n)
		if err != nil {
			return written, err
		}
	}
	if got := hex.EncodeToString(hasher.Sum(nil)); got != r.digest {
		return written, damaged(r.digest, "digest mismatch: got %s", got)
	}
	return written, nil
}

// writerState is the serialized form of an unfinished Writer. Flushed chunks are in the store; the rest of the data is
// in Buffer.
type writerState struct {
	Bytes  int64    `json:"bytes"`
	Chunks []string `json:"chunks,omitempty"`
	Hash   []byte   `json:"hash"`
	Buffer []byte   `json:"buffer,omitempty"`
}

// State stores the complete chunks and serializes the Writer's progress, so that another process can continue with Resume.
func (w *Writer) State() ([]byte, error) {
	if err := w.flush(); err != nil {
		return nil, err
	}
	sum, err := w.hashState()
	if err != nil {
		return nil, err
	}
	return json.Marshal(writerState{w.bytes, w.chunks, sum, w.buffer})
}

func (w *Writer) hashState() ([]byte, error) {
	hash, ok := w.hasher.(encoding.BinaryMarshaler)
	if !ok {
		return nil, errors.New("object: the hash state cannot be saved")
	}
	sum, err := hash.MarshalBinary()
	if err != nil {
		return nil, fmt.Errorf("object: save the hash state: %w", err)
	}
	return sum, nil
}

// Resume returns a Writer that continues from a saved State. It fails if any chunk has been deleted since.
func (s Store) Resume(ctx context.Context, state []byte) (*Writer, error) {
	var saved writerState
	if err := json.Unmarshal(state, &saved); err != nil {
		return nil, fmt.Errorf("object: writer state: %w", err)
	}
	if len(saved.Buffer) > ChunkBytes || saved.Bytes != int64(len(saved.Chunks))*ChunkBytes+int64(len(saved.Buffer)) {
		return nil, fmt.Errorf("object: corrupt upload state: the total size is %d bytes, but there are %d chunks and %d buffered bytes",
			saved.Bytes, len(saved.Chunks), len(saved.Buffer))
	}
	missing, err := s.Missing(ctx, saved.Chunks)
	if err != nil {
		return nil, err
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("object: %d of %d chunks are missing", len(missing), len(saved.Chunks))
	}
	return s.restore(ctx, saved)
}

// restore returns a Writer with a state whose chunks are stored.
func (s Store) restore(ctx context.Context, saved writerState) (*Writer, error) {
	w := s.Writer(ctx)
	hash, ok := w.hasher.(encoding.BinaryUnmarshaler)
	if !ok {
		return nil, errors.New("object: the hash state cannot be restored")
	}
	if err := hash.UnmarshalBinary(saved.Hash); err != nil {
		return nil, fmt.Errorf("object: restore the hash state: %w", err)
	}
	w.bytes, w.chunks, w.buffer = saved.Bytes, saved.Chunks, saved.Buffer
	return w, nil
}
