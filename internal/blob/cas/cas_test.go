package cas_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// countingStore counts the objects created.
type countingStore struct {
	blob.Store

	mu      sync.Mutex // guards the fields below
	written int
	// failAt, if positive, makes the nth Create from now fail.
	failAt int
}

func (c *countingStore) Create(ctx context.Context, key string, content []byte) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failAt--
	if c.failAt == 0 {
		return false, errors.New("the connection broke")
	}
	c.written++
	return c.Store.Create(ctx, key, content)
}

func newStore(t testing.TB) (cas.Store, *countingStore) {
	t.Helper()
	blobs, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	c := &countingStore{Store: blobs}
	return cas.New(c), c
}

// content returns deterministic, incompressible bytes.
func content(seed uint64, size int) []byte {
	random := rand.NewChaCha8([32]byte{byte(seed)})
	data := make([]byte, size)
	_, _ = random.Read(data) // never fails
	return data
}

func TestPutGetRoundTrip(t *testing.T) {
	s, _ := newStore(t)
	for i, size := range []int{0, 1, 5000, cas.ChunkBytes, cas.ChunkBytes + 1, 3*cas.ChunkBytes - 7} {
		data := content(uint64(i), size)
		ref, err := s.Put(t.Context(), data)
		if err != nil {
			t.Fatal(err)
		}
		if want := cas.Digest(data); ref.Digest != want || ref.Bytes != int64(size) {
			t.Errorf("%d bytes: got ref %v, want digest %s", size, ref, want)
		}
		got, err := s.Get(t.Context(), ref.Digest, int64(size))
		if err != nil || !bytes.Equal(got, data) {
			t.Errorf("stored %d bytes, read %d, %v", size, len(got), err)
		}
		if _, err := s.Get(t.Context(), ref.Digest, int64(size)-1); !errors.Is(err, blob.ErrTooLarge) {
			t.Errorf("more than the limit: %v", err)
		}
		r, err := s.Open(t.Context(), ref.Digest)
		if err != nil {
			t.Fatal(err)
		}
		for range 20 {
			from := rand.IntN(size + 1)
			part := make([]byte, rand.IntN(size-from+1))
			if n, err := r.ReadAt(part, int64(from)); n != len(part) || err != nil || !bytes.Equal(part, data[from:from+n]) {
				t.Fatalf("%d bytes from %d of %d: %d, %v", len(part), from, size, n, err)
			}
		}
		if all, err := io.ReadAll(r); err != nil || !bytes.Equal(all, data) {
			t.Errorf("read as a stream: %d bytes, %v", len(all), err)
		}
	}
}

func TestEqualContentIsStoredOnce(t *testing.T) {
	s, c := newStore(t)
	data := content(1, 2*cas.ChunkBytes+5)
	for range 2 {
		if _, err := s.Put(t.Context(), data); err != nil {
			t.Fatal(err)
		}
	}
	if c.written != 4 {
		t.Errorf("%d objects written, want 3 chunks and their list", c.written)
	}
}

func TestInterruptedUploadResumes(t *testing.T) {
	s, c := newStore(t)
	data := content(2, 5*cas.ChunkBytes)
	c.failAt = 4
	if _, err := s.Put(t.Context(), data); err == nil {
		t.Fatal("Put succeeded despite the injected failure")
	}
	if c.written != 3 {
		t.Fatalf("%d chunks written before the failure, want 3", c.written)
	}
	c.written = 0
	ref, err := s.Put(t.Context(), data)
	if err != nil || c.written != 3 {
		t.Errorf("%d objects written after the failure, want 2 chunks and the list: %v", c.written, err)
	}
	if err := s.Verify(t.Context(), ref.Digest); err != nil {
		t.Error(err)
	}
}

func TestCorruptionIsDetected(t *testing.T) {
	s, c := newStore(t)
	for _, size := range []int{100, 2 * cas.ChunkBytes} {
		ref, err := s.Put(t.Context(), content(3, size))
		if err != nil {
			t.Fatal(err)
		}
		stored, err := c.Get(t.Context(), cas.Prefix+ref.Digest, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		for range 200 {
			changed := bytes.Clone(stored)
			changed[rand.IntN(len(changed))] ^= 1 << rand.IntN(8)
			if err := c.Put(t.Context(), cas.Prefix+ref.Digest, changed[:len(changed)-rand.IntN(2)]); err != nil {
				t.Fatal(err)
			}
			if got, err := s.Get(t.Context(), ref.Digest, 1<<30); err == nil && !bytes.Equal(got, content(3, size)) {
				t.Fatalf("corrupt object %q returned wrong content without an error", changed)
			}
		}
	}
}

func TestJoinReplacesWrongChunkList(t *testing.T) {
	s, _ := newStore(t)
	a, b := content(4, cas.ChunkBytes), content(5, cas.ChunkBytes)
	joined := cas.Ref{Digest: cas.Digest(append(bytes.Clone(a), b...)), Bytes: 2 * cas.ChunkBytes}
	first, err := s.Put(t.Context(), a)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Join(t.Context(), joined, []string{first.Digest, cas.Digest(b)}); !errors.Is(err, blob.ErrNotFound) {
		t.Errorf("joined without a chunk: %v", err)
	}
	second, err := s.Put(t.Context(), b)
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Join(t.Context(), joined, []string{second.Digest, first.Digest}); err != nil {
		t.Fatal(err)
	}
	if err := s.Verify(t.Context(), joined.Digest); !errors.Is(err, cas.ErrDamaged) {
		t.Errorf("chunks in the wrong order: %v", err)
	}
	if err := s.Join(t.Context(), joined, []string{first.Digest, second.Digest}); err != nil {
		t.Fatal(err)
	}
	if err := s.Verify(t.Context(), joined.Digest); err != nil {
		t.Error(err)
	}
}
