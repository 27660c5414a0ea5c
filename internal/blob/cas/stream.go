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
	buffer []byte // the current chunk, not yet stored
}

// Writer starts a new object, which exists once Close succeeds. An abandoned Writer needs no cleanup.
func (s Store) Writer(ctx context.Context) *Writer {
	return &Writer{ctx: ctx, store: s, hasher: sha256.New()}
}

func (w *Writer) Write(p []byte) (int, error) {
	written := len(p)
	w.hasher.Write(p)
	w.bytes += int64(len(p))
	for len(p) > 0 {
		if len(w.buffer) == ChunkBytes { // A full chunk is flushed only once more data follows it.
			if err := w.flush(); err != nil {
				return 0, err
			}
		}
		if w.buffer == nil {
			w.buffer = make([]byte, 0, min(max(len(p), 64<<10), ChunkBytes))
		}
		n := min(ChunkBytes-len(w.buffer), len(p))
		w.buffer, p = append(w.buffer, p[:n]...), p[n:]
	}
	return written, nil
}

func (w *Writer) flush() error {
	chunk, err := w.store.Put(w.ctx, w.buffer)
	w.chunks, w.buffer = append(w.chunks, chunk.Digest), w.buffer[:0]
	return err
}

// Close stores the remaining data and returns the Ref of the whole content.
func (w *Writer) Close() (Ref, error) {
	if len(w.chunks) == 0 {
		return w.store.Put(w.ctx, w.buffer, w.deps...)
	}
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

	mu    *sync.Mutex    // guards cache
	cache map[int][]byte // cached chunks, by index
}

// maxCachedChunks is the size of a Reader's chunk cache. Formats such as Parquet alternate between a few offsets.
const maxCachedChunks = 4

func newReader(ctx context.Context, s Store, digest string, h header) *Reader {
	return &Reader{ctx: ctx, store: s, digest: digest, header: h, mu: new(sync.Mutex), cache: make(map[int][]byte)}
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
		r.cache[0] = content
	}
	return r, nil
}

// Clone returns a Reader at the start of the same object, which shares the chunk cache of r. ctx applies to its reads.
func (r *Reader) Clone(ctx context.Context) *Reader {
	return &Reader{ctx: ctx, store: r.store, digest: r.digest, header: r.header, mu: r.mu, cache: r.cache}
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
		chunk, err := r.chunk(int(offset / ChunkBytes))
		if err != nil {
			return n, err
		}
		copied := copy(p[n:], chunk[offset%ChunkBytes:])
		n, offset = n+copied, offset+int64(copied)
	}
	return n, nil
}

// chunk returns the chunk with the given index. The caller must not modify it.
func (r *Reader) chunk(index int) ([]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if content, ok := r.cache[index]; ok {
		return content, nil
	}
	content, err := r.load(r.ctx, index)
	if err != nil {
		return nil, err
	}
	if len(r.cache) == maxCachedChunks {
		// Reads are sequential or clustered, so evict the most distant chunk.
		distance := func(i int) int { return max(i-index, index-i) }
		furthest := index
		for i := range r.cache {
			if distance(i) > distance(furthest) {
				furthest = i
			}
		}
		delete(r.cache, furthest)
	}
	r.cache[index] = content
	return content, nil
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
			return r.chunk(index) // Open has cached it.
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

// State serializes the Writer's progress, so that another process can continue with Resume.
func (w *Writer) State() ([]byte, error) {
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
