// Package cas is content-addressed storage on the blob store, for values too large for a log entry and for the input
// and output files of runs. Content is deduplicated, and its digest is all that is needed to retrieve it. Start with
// New.
//
// An object is one blob below "objects/", named by the hexadecimal SHA-256 of its content:
//
//	header   one line of JSON, at most maxHeaderBytes; see type header
//	content  zstd-compressed if the header specifies it; empty if the header lists chunks
//
// Content larger than ChunkBytes is split into chunks, each a separate object. This makes uploads resumable, and lets
// files with a common prefix share chunks.
//
// Storing content that already exists refreshes its modification time. An object that is both old and unreferenced is
// therefore safe to garbage collect.
package cas

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/internal/wait/readahead"
)

const (
	// Prefix is the blob key prefix of all objects.
	Prefix = "objects/"
	// ChunkBytes is the size of every chunk except the last.
	ChunkBytes = 4 << 20
	// maxHeaderBytes allows for content of more than 10 TB.
	maxHeaderBytes = 256 << 20
)

// ErrDamaged is returned for a corrupt object, whose content does not match its digest.
var ErrDamaged = blob.ErrDamaged

// Ref identifies content by digest and size.
type Ref struct {
	// Digest is the hexadecimal SHA-256 of the content.
	Digest string `json:"object"`
	Bytes  int64  `json:"bytes"`
}

// header is the first line of a stored object.
type header struct {
	Bytes int64 `json:"bytes"`
	// Codec is "zstd", or empty for uncompressed content.
	Codec string `json:"codec,omitempty"`
	// Chunks lists the digests of the chunks in order. It is empty if the content fits in one chunk.
	Chunks []string `json:"chunks,omitempty"`
	// Needs are the digests of other objects that the content refers to.
	Needs []string `json:"needs,omitempty"`
}

// isConsistent reports whether the number of chunks matches the content size.
func (h header) isConsistent() bool {
	if len(h.Chunks) == 0 {
		return 0 <= h.Bytes && h.Bytes <= ChunkBytes
	}
	return len(h.Chunks) > 1 && int64(len(h.Chunks)) == numChunks(h.Bytes)
}

func numChunks(size int64) int64 { return (size + ChunkBytes - 1) / ChunkBytes }

// Store is a content-addressed view of a blob store. It is safe for concurrent use.
type Store struct {
	blobs blob.Store
	runAs RunAs
	guard Guard // nil for none
	// followLinks makes PutFile store the targets of symbolic links that escape a directory.
	followLinks bool
}

// Guard is an optional interface of blob stores that enforce read access to objects. New detects it.
type Guard interface {
	// Unguarded returns the store that holds the objects.
	Unguarded() blob.Store
	// CheckRead returns blob.ErrNotFound for an object that may not be read. Permission extends to the chunks of an object.
	CheckRead(ctx context.Context, digest string) error
	// Record is called when the caller has supplied the content of an object. For a new object, it is called before the
	// object is stored.
	Record(ctx context.Context, digest string, exists bool) error
}

// RunAs calls a function with another user's file system privileges, and returns its error.
type RunAs func(func() error) error

// New returns a Store that keeps its objects in blobs.
func New(blobs blob.Store) Store {
	if guard, ok := blobs.(Guard); ok {
		return Store{blobs: guard.Unguarded(), guard: guard}
	}
	return Store{blobs: blobs}
}

// CheckRead returns blob.ErrNotFound if a Guard hides the object. Callers that cache objects must call it before
// serving a cached copy.
func (s Store) CheckRead(ctx context.Context, digest string) error {
	if err := CheckDigest(digest); err != nil || s.guard == nil {
		return err
	}
	return s.guard.CheckRead(ctx, digest)
}

// touch reports whether an object exists, and refreshes its modification time if so. It also records with the Guard
// that the caller has the content.
func (s Store) touch(ctx context.Context, digest string) (exists bool, err error) {
	exists, err = s.blobs.Touch(ctx, Prefix+digest)
	if err == nil && s.guard != nil {
		err = s.guard.Record(ctx, digest, exists)
	}
	return exists, err
}

// ReadingAs returns a copy of s whose PutFile reads local files through as. Writes to the store keep the privileges of
// the process.
func (s Store) ReadingAs(as RunAs) Store {
	s.runAs = as
	return s
}

// FollowingLinks returns a copy of s whose PutFile stores the targets of symbolic links that escape a directory.
func (s Store) FollowingLinks() Store {
	s.followLinks = true
	return s
}

// Digest returns the hexadecimal SHA-256 of content.
func Digest(content []byte) string {
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:])
}

// CheckDigest returns an error if digest is not a lowercase hexadecimal SHA-256.
func CheckDigest(digest string) error {
	if raw, err := hex.DecodeString(digest); err != nil || len(raw) != sha256.Size || hex.EncodeToString(raw) != digest {
		return fmt.Errorf("object: invalid SHA-256 digest %.80q: expected 64 lowercase hexadecimal digits", digest)
	}
	return nil
}

// Put stores content and returns its Ref. deps lists the digests of the objects that the content references.
func (s Store) Put(ctx context.Context, content []byte, deps ...string) (Ref, error) {
	if len(content) > ChunkBytes {
		w := s.Writer(ctx)
		w.deps = deps
		if _, err := w.Write(content); err != nil {
			return Ref{}, err
		}
		return w.Close()
	}
	ref := Ref{Digest(content), int64(len(content))}
	return ref, s.putLeaf(ctx, ref.Digest, func() (header, []byte, error) {
		h, stored, err := encodeLeaf(content)
		h.Needs = deps
		return h, stored, err
	})
}

// putLeaf stores an unchunked object whose content this process has hashed. It calls encode if the object is new or damaged.
func (s Store) putLeaf(ctx context.Context, digest string, encode func() (header, []byte, error)) error {
	exists, err := s.touch(ctx, digest)
	if err != nil {
		return err
	}
	if exists {
		if isDamaged, err := s.needsRepair(ctx, digest); !isDamaged {
			return err
		}
	}
	h, stored, err := encode()
	if err != nil {
		return err
	}
	return s.write(ctx, digest, h, stored, exists)
}

func (s Store) write(ctx context.Context, digest string, h header, content []byte, replace bool) error {
	line, err := json.Marshal(h)
	if err != nil {
		return err
	}
	stored := make([]byte, len(line)+1+len(content))
	raw.Copy(stored[copy(stored, append(line, '\n')):], content)
	if replace {
		return s.blobs.Put(ctx, Prefix+digest, stored)
	}
	_, err = s.blobs.Create(ctx, Prefix+digest, stored)
	return err
}

// Missing returns the digests that are not stored, and refreshes the modification time of the others.
func (s Store) Missing(ctx context.Context, digests []string) (missing []string, err error) {
	return selectDigests(ctx, digests, func(ctx context.Context, digest string) (bool, error) {
		exists, err := s.blobs.Touch(ctx, Prefix+digest)
		return !exists, err
	})
}

// selectDigests returns the digests that pass a test, in their order. It runs the tests concurrently.
func selectDigests(ctx context.Context, digests []string, test func(ctx context.Context, digest string) (bool, error)) (selected []string, err error) {
	for _, digest := range digests {
		if err := CheckDigest(digest); err != nil {
			return nil, err
		}
	}
	passes := make([]bool, len(digests)) // A bucket touches an old object by copying it, which takes memory.
	if err := readahead.Each(ctx, len(digests), readahead.AtMost(ChunkBytes), func(ctx context.Context, i int) (err error) {
		passes[i], err = test(ctx, digests[i])
		return err
	}); err != nil {
		return nil, err
	}
	for i, digest := range digests {
		if passes[i] {
			selected = append(selected, digest)
		}
	}
	return selected, nil
}

// Join creates an object from stored chunks. It trusts the caller's digest, since verifying it would mean rereading
// every chunk; a reader of the whole object detects a mismatch. An existing object with a different chunk list is
// replaced if it fails verification and the new list passes.
func (s Store) Join(ctx context.Context, ref Ref, chunks []string, deps ...string) error {
	if err := CheckDigest(ref.Digest); err != nil {
		return err
	}
	if len(chunks) < 2 || int64(len(chunks)) != numChunks(ref.Bytes) {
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
	return s.join(ctx, ref.Digest, header{Bytes: ref.Bytes, Chunks: chunks, Needs: deps})
}

func (s Store) join(ctx context.Context, digest string, h header) error {
	exists, err := s.touch(ctx, digest)
	if err != nil {
		return err
	}
	if !exists {
		return s.write(ctx, digest, h, nil, false)
	}
	existing, _, err := s.read(ctx, digest)
	if err == nil && existing.Bytes == h.Bytes && slices.Equal(existing.Chunks, h.Chunks) {
		return nil
	}
	// Equal content has equal chunks, so one of the two lists is wrong.
	if err == nil && s.Verify(ctx, digest) == nil {
		return nil
	}
	// The old list may be right, and only one of its chunks damaged.
	if _, err := newReader(ctx, s, digest, h).WriteTo(io.Discard); err != nil {
		return err
	}
	return s.write(ctx, digest, h, nil, true)
}

// read returns an object's header and its stored, possibly compressed, content.
func (s Store) read(ctx context.Context, digest string) (header, []byte, error) {
	if err := CheckDigest(digest); err != nil {
		return header{}, nil, err
	}
	stored, err := s.blobs.Get(ctx, Prefix+digest, maxHeaderBytes+ChunkBytes)
	if err != nil {
		return header{}, nil, s.noteDamage(ctx, digest, err)
	}
	h, content, err := parse(digest, stored)
	return h, content, s.noteDamage(ctx, digest, err)
}

// parse splits the blob of an object into its header and its stored content.
func parse(digest string, stored []byte) (header, []byte, error) {
	var h header
	line, content, found := bytes.Cut(stored, []byte{'\n'})
	if err := json.Unmarshal(line, &h); err != nil || !found || !h.isConsistent() {
		return header{}, nil, damaged(digest, "invalid header")
	}
	return h, content, nil
}

// decodeLeaf decompresses and verifies the content of an unchunked object.
func (h header) decodeLeaf(digest string, stored []byte) ([]byte, error) {
	if len(h.Chunks) > 0 {
		return nil, damaged(digest, "found a chunk list instead of content")
	}
	content := stored
	if h.Codec == "zstd" {
		var err error
		if content, err = decompress(stored, h.Bytes); err != nil {
			return nil, damaged(digest, "%w", err)
		}
	}
	if got := Digest(content); got != digest || int64(len(content)) != h.Bytes {
		return nil, damaged(digest, "digest mismatch: got %s", got)
	}
	return content, nil
}

// Get returns the verified content of an object. It returns blob.ErrTooLarge if the object exceeds limit bytes.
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
		return s.decodeLeaf(ctx, digest, h, stored)
	}
	content := bytes.NewBuffer(make([]byte, 0, h.Bytes))
	_, err = newReader(ctx, s, digest, h).WriteTo(content)
	return content.Bytes(), err
}

// Needs returns the dependencies listed in an object's header: its chunks, and the objects that its content references.
func (s Store) Needs(ctx context.Context, digest string) (chunks, others []string, err error) {
	h, _, err := s.read(ctx, digest)
	return h.Chunks, h.Needs, err
}

// Verify reads a whole object and returns ErrDamaged if it does not match its digest.
func (s Store) Verify(ctx context.Context, digest string) error {
	r, err := s.Open(ctx, digest)
	if err != nil {
		return err
	}
	_, err = r.WriteTo(io.Discard)
	return err
}

// Links returns the objects that garbage collection must keep along with an object: its chunks, and the other objects
// that it references. If the content is a JSON value, others includes every digest in it, because values such as model
// descriptions name objects in plain strings. Some of those digests may not name an object.
func (s Store) Links(ctx context.Context, digest string) (chunks, others []string, err error) {
	h, stored, err := s.read(ctx, digest)
	if remains, _ := blob.Salvage(nil, err); len(remains) > 0 { // The object may yet be restored from a copy.
		return nil, Mentions(remains), nil
	}
	if err != nil {
		return nil, nil, err
	}
	others = h.Needs
	if content, err := h.decodeLeaf(digest, stored); err == nil && json.Valid(content) {
		others = slices.Concat(others, Mentions(content))
	}
	return h.Chunks, others, nil
}
