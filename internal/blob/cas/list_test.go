package cas

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
)

type sliceWriter []byte

func (w sliceWriter) WriteAt(p []byte, offset int64) (int, error) { return copy(w[offset:], p), nil }

func TestListHoldsContentOfAnySize(t *testing.T) {
	content := make([]byte, 2*ChunkBytes+1) // The second chunk is compressible.
	_, _ = rand.NewChaCha8([32]byte{}).Read(content[:ChunkBytes])
	for _, size := range []int64{0, 1, ChunkBytes, 2*ChunkBytes + 1} {
		blobs, _ := blob.Open(t.Context(), "mem://")
		s, got := New(blobs), make(sliceWriter, size+1)
		digest, err := s.PutList(t.Context(), bytes.NewReader(content[:size]), size)
		if err := errors.Join(err, s.GetList(t.Context(), digest, size, got)); err != nil || !bytes.Equal(got[:size], content[:size]) {
			t.Fatalf("%d bytes have changed: %v", size, err)
		}
		if err := s.GetList(t.Context(), digest, size+1, got); !errors.Is(err, ErrDamaged) {
			t.Errorf("reading one more than %d bytes: %v", size, err)
		}
		if _, err := s.PutList(t.Context(), bytes.NewReader(content[:size]), size+1); err == nil {
			t.Errorf("a file that has shrunk to %d bytes was stored", size)
		}
	}
	for chunk, want := range []string{"", "zstd"} {
		if h, _, err := encodeLeaf(content[chunk*ChunkBytes:][:ChunkBytes]); err != nil || h.Codec != want {
			t.Errorf("chunk %d has the codec %q: %v", chunk, h.Codec, err)
		}
	}
}
