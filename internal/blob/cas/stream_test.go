package cas_test

import (
	"testing"

	"github.com/weir-ml/weir/internal/blob/cas"
)

func TestWriterResumesFromState(t *testing.T) {
	s, _ := newStore(t)
	data := content(9, 3*cas.ChunkBytes+17)
	for _, offset := range []int{0, 5, cas.ChunkBytes, cas.ChunkBytes + 1, 3 * cas.ChunkBytes, len(data)} {
		first := s.Writer(t.Context())
		if _, err := first.Write(data[:offset]); err != nil {
			t.Fatal(err)
		}
		state, err := first.State()
		if err != nil {
			t.Fatal(err)
		}
		second, err := s.Resume(t.Context(), state)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := second.Write(data[offset:]); err != nil {
			t.Fatal(err)
		}
		ref, err := second.Close()
		if err != nil || ref.Digest != cas.Digest(data) {
			t.Errorf("resumed at %d: %v, %v", offset, ref, err)
		}
		if err := s.Verify(t.Context(), ref.Digest); err != nil {
			t.Error(err)
		}
	}
	if _, err := s.Resume(t.Context(), []byte(`{"bytes": 4194304, "chunks": ["`+cas.Digest([]byte("gone"))+`"], "hash": ""}`)); err == nil {
		t.Error("resumed without its chunk")
	}
}
