// Package cas is content-addressed storage on the blob store, for values too large for a log entry and for the input
// and output files of runs. Equal content is stored once, and whoever has a digest needs nothing else to get what it
// stands for. Start with In.
//
// An object is one blob below "objects/", named by the hexadecimal SHA-256 of its content:
//
//	header   one line of JSON, at most maxHeaderBytes; see type header
//	content  compressed by zstd if the header says so; nothing if the header lists chunks
//
// Content of more than ChunkBytes is a list of chunks, each an object of its own. So an upload goes on after a break, and files that
// begin alike share what they have in common.
//
// Whoever stores content that is there already makes it young again. So an object that is old and that nothing points to has been
// given up, and can be deleted.
package cas

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/weir-ml/weir/internal/blob"
)

const (
	// Prefix begins the keys of all objects.
	Prefix = "objects/"
	// ChunkBytes is the size of all chunks but the last one.
	ChunkBytes = 4 << 20
	// maxHeaderBytes allows for content of more than 10 TB.
	maxHeaderBytes = 256 << 20
)

// ErrDamaged marks an object whose content is not what its name says.
var ErrDamaged = errors.New("object is damaged")

// Ref names content.
type Ref struct {
	// Digest is the hexadecimal SHA-256 of the content.
	Digest string `json:"object"`
	Bytes  int64  `json:"bytes"`
}

// header describes an object.
type header struct {
	Bytes int64 `json:"bytes"`
	// Codec is "zstd", or empty for plain content.
	Codec string `json:"codec,omitempty"`
	// Chunks are the digests of the parts, in order, if there is more than one.
	Chunks []string `json:"chunks,omitempty"`
	// Needs are the digests of other objects that the content refers to.
	Needs []string `json:"needs,omitempty"`
}

// consistent reports whether there are as many chunks as the content needs.
func (h header) consistent() bool {
	if len(h.Chunks) == 0 {
		return 0 <= h.Bytes && h.Bytes <= ChunkBytes
	}
	return len(h.Chunks) > 1 && int64(len(h.Chunks)) == chunksOf(h.Bytes)
}

func chunksOf(size int64) int64 { return (size + ChunkBytes - 1) / ChunkBytes }

// Store is a blob store as a place for objects. Its methods may be called from several goroutines at once.
type Store struct {
	blobs blob.Store
	as    As
	guard Guard // nil for none
	// follows makes PutFile store the targets of symbolic links that leave a directory.
	follows bool
}

// Guard is a blob store that decides which objects may be read. In recognizes it.
type Guard interface {
	// Unguarded returns the store that holds the objects.
	Unguarded() blob.Store
	// CheckRead returns blob.ErrNotFound for an object that may not be read. Permission extends to the chunks of an object.
	CheckRead(ctx context.Context, digest string) error
	// Record is called when the caller has supplied the content of an object, before a new one is stored.
	Record(ctx context.Context, digest string, exists bool) error
}

// As does something to the files of this machine with the rights of somebody else, and returns its error.
type As func(func() error) error

// In returns the objects of a blob store.
func In(blobs blob.Store) Store {
	if guard, ok := blobs.(Guard); ok {
		return Store{blobs: guard.Unguarded(), guard: guard}
	}
	return Store{blobs: blobs}
}

// CheckRead returns blob.ErrNotFound if a Guard hides an object. Callers that keep copies of objects use it before a copy.
func (s Store) CheckRead(ctx context.Context, digest string) error {
	if err := CheckDigest(digest); err != nil || s.guard == nil {
		return err
	}
	return s.guard.CheckRead(ctx, digest)
}

// supply reports whether an object whose content the caller has is stored already, and makes it young if so.
func (s Store) supply(ctx context.Context, digest string) (exists bool, err error) {
	exists, err = s.blobs.Touch(ctx, Prefix+digest)
	if err == nil && s.guard != nil {
		err = s.guard.Record(ctx, digest, exists)
	}
	return exists, err
}

// ReadingAs returns the same objects. PutFile reads files with other rights than those that it has in the store.
func (s Store) ReadingAs(as As) Store {
	s.as = as
	return s
}

// FollowingLinks returns the same objects. PutFile stores the targets of the symbolic links that leave a directory.
func (s Store) FollowingLinks() Store {
	s.follows = true
	return s
}

// Digest returns the name of content.
func Digest(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:])
}

// CheckDigest reports what is wrong with the name of an object, if anything.
func CheckDigest(digest string) error {
	if raw, err := hex.DecodeString(digest); err != nil || len(raw) != sha256.Size || hex.EncodeToString(raw) != digest {
		return fmt.Errorf("object: invalid SHA-256 digest %.80q: expected 64 lowercase hexadecimal digits", digest)
	}
	return nil
}

// pack compresses a chunk. Each call has a tool of its own: a shared one hands out parts of itself by channels, and what the first test on
// virtual time has made of these is of no use to the next.
func pack(content []byte) ([]byte, error) {
	tool, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(ChunkBytes), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	return tool.EncodeAll(content, make([]byte, 0, len(content))), tool.Close()
}

func unpack(packed []byte, size int64) ([]byte, error) {
	tool, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(ChunkBytes))
	if err != nil {
		return nil, err
	}
	defer tool.Close()
	return tool.DecodeAll(packed, make([]byte, 0, size))
}

// Put stores content and returns its name. needs are the digests of objects that the content refers to.
func (s Store) Put(ctx context.Context, content []byte, needs ...string) (Ref, error) {
	if len(content) > ChunkBytes {
		w := s.Writer(ctx)
		w.needs = needs
		if _, err := w.Write(content); err != nil {
			return Ref{}, err
		}
		return w.Close()
	}
	ref := Ref{Digest(content), int64(len(content))}
	if exists, err := s.supply(ctx, ref.Digest); err != nil || exists {
		return ref, err
	}
	h := header{Bytes: ref.Bytes, Needs: needs}
	packed, err := pack(content)
	if err != nil {
		return ref, err
	}
	if len(packed) < len(content)-len(content)/8 {
		h.Codec, content = "zstd", packed
	}
	return ref, s.create(ctx, ref.Digest, h, content)
}

func (s Store) create(ctx context.Context, digest string, h header, content []byte) error {
	line, err := json.Marshal(h)
	if err != nil {
		return err
	}
	_, err = s.blobs.Create(ctx, Prefix+digest, append(append(line, '\n'), content...))
	return err
}

// Missing returns those of the digests that are not stored, and makes the others young again.
func (s Store) Missing(ctx context.Context, digests []string) (missing []string, err error) {
	for _, digest := range digests {
		if err := CheckDigest(digest); err != nil {
			return nil, err
		}
		exists, err := s.blobs.Touch(ctx, Prefix+digest)
		if err != nil {
			return nil, err
		}
		if !exists {
			missing = append(missing, digest)
		}
	}
	return missing, nil
}

// Join makes an object of chunks that are stored. It trusts the caller in what their whole is called, since that would have to be read
// again to know; whoever opens the object finds out. An object that claims other chunks is replaced if it is wrong.
func (s Store) Join(ctx context.Context, ref Ref, chunks []string) error {
	if err := CheckDigest(ref.Digest); err != nil {
		return err
	}
	if len(chunks) < 2 || int64(len(chunks)) != chunksOf(ref.Bytes) {
		return fmt.Errorf("object: chunk count mismatch: an object of %d bytes cannot have %d chunks", ref.Bytes, len(chunks))
	}
	missing, err := s.Missing(ctx, chunks)
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		return fmt.Errorf("object: %d of %d chunks of %s are missing: %w", len(missing), len(chunks), ref.Digest, blob.ErrNotFound)
	}
	s.guard = nil // Naming chunks does not prove that they make up this content.
	return s.join(ctx, ref.Digest, header{Bytes: ref.Bytes, Chunks: chunks})
}

func (s Store) join(ctx context.Context, digest string, h header) error {
	exists, err := s.supply(ctx, digest)
	if err != nil {
		return err
	}
	if !exists {
		return s.create(ctx, digest, h, nil)
	}
	there, _, err := s.read(ctx, digest)
	if err == nil && there.Bytes == h.Bytes && slices.Equal(there.Chunks, h.Chunks) {
		return nil
	}
	// One of the two is wrong, since equal content has equal chunks.
	if err == nil && s.Verify(ctx, digest) == nil {
		return nil
	}
	line, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return s.blobs.Put(ctx, Prefix+digest, append(line, '\n'))
}

// read returns the header of an object and what follows it, as it is stored.
func (s Store) read(ctx context.Context, digest string) (header, []byte, error) {
	if err := CheckDigest(digest); err != nil {
		return header{}, nil, err
	}
	stored, err := s.blobs.Get(ctx, Prefix+digest, maxHeaderBytes+ChunkBytes)
	if err != nil {
		return header{}, nil, err
	}
	var h header
	line, content, found := bytes.Cut(stored, []byte{'\n'})
	if err := json.Unmarshal(line, &h); err != nil || !found || !h.consistent() {
		return header{}, nil, fmt.Errorf("object %s: %w: invalid header", digest, ErrDamaged)
	}
	return h, content, nil
}

// leaf returns content that is no list of chunks, verified.
func (h header) leaf(digest string, stored []byte) ([]byte, error) {
	if len(h.Chunks) > 0 {
		return nil, fmt.Errorf("object %s: %w: found a chunk list instead of content", digest, ErrDamaged)
	}
	content := stored
	if h.Codec == "zstd" {
		var err error
		if content, err = unpack(stored, h.Bytes); err != nil {
			return nil, fmt.Errorf("object %s: %w: %w", digest, ErrDamaged, err)
		}
	}
	if got := Digest(content); got != digest || int64(len(content)) != h.Bytes {
		return nil, fmt.Errorf("object %s: %w: digest mismatch: got %s", digest, ErrDamaged, got)
	}
	return content, nil
}

// Get returns the content of an object of at most limit bytes, verified; a larger one is blob.ErrTooLarge.
func (s Store) Get(ctx context.Context, digest string, limit int64) ([]byte, error) {
	if err := s.CheckRead(ctx, digest); err != nil {
		return nil, err
	}
	h, stored, err := s.read(ctx, digest)
	if err != nil {
		return nil, err
	}
	if h.Bytes > limit {
		return nil, fmt.Errorf("object %s: %w: got %d bytes, the limit is %d", digest, blob.ErrTooLarge, h.Bytes, limit)
	}
	if len(h.Chunks) == 0 {
		return h.leaf(digest, stored)
	}
	content := bytes.NewBuffer(make([]byte, 0, h.Bytes))
	_, err = newReader(ctx, s, digest, h).WriteTo(content)
	return content.Bytes(), err
}

// Needs returns the objects without which one is of no use: its chunks, and those that its content refers to.
func (s Store) Needs(ctx context.Context, digest string) (chunks, others []string, err error) {
	h, _, err := s.read(ctx, digest)
	return h.Chunks, h.Needs, err
}

// Verify reads a whole object and returns ErrDamaged if it is not what its name says.
func (s Store) Verify(ctx context.Context, digest string) error {
	r, err := s.Open(ctx, digest)
	if err != nil {
		return err
	}
	_, err = r.WriteTo(io.Discard)
	return err
}
