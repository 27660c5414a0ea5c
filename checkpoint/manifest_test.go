package checkpoint

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/allocs"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/model/sparse"
)

// constantStore returns the same content for every key.
type constantStore struct {
	blob.Store
	content []byte
}

func (s constantStore) Get(context.Context, string, int64) ([]byte, error) { return s.content, nil }

// chunkName is a placeholder that FuzzManifest replaces with the chunk's digest, which the fuzzer could not guess.
const chunkName = "CHUNK"

// FuzzManifest decodes arbitrary manifests with valid checksums and reads all their chunks. An accepted manifest must
// round-trip, and every read error must be ErrDamaged and include the manifest key.
func FuzzManifest(f *testing.F) {
	content := make([]byte, 32) // 8 values, or a row of 2
	chunk := Chunk{SHA256: chunkName, Bytes: len(content), Born: 7, Stored: 20}
	part := Part{
		Version: 7, Values: 8, Slots: [][]Chunk{{chunk}, {chunk}}, Chain: strings.Repeat("ab", 32),
		Tables: []TablePart{{Rows: 2, Width: 2, Chunks: []Chunk{chunk, chunk}}, {}},
	}
	manifest, err := json.Marshal(Manifest{
		Format: formatInline, Training: "01J9ZX/train", Version: 7, ModelDigest: strings.Repeat("01", 32), Parts: []Part{part},
	})
	if err != nil {
		f.Fatal(err)
	}
	spilled := part
	spilled.Slots, spilled.Tables = make([][]Chunk, 2), []TablePart{{Rows: 2, Width: 2}}
	spilled.Contents = &Contents{Chunks: []Chunk{chunk}, Digest: strings.Repeat("cd", 32), Number: 3, Bytes: 96, Stored: 60}
	spilledJSON, err := json.Marshal(Manifest{
		Format: formatContents, Training: "01J9ZX/train", Version: 7, ModelDigest: strings.Repeat("01", 32), Parts: []Part{spilled},
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(spilledJSON, []byte(`{"slots":[[],[]],"tables":[[]]}`))
	for _, bytes := range []int{len(content), len(content) - 4, len(content) + 32} {
		f.Add(manifest, append(content, content...)[:bytes])
	}
	f.Add([]byte(`null`), []byte{})
	encoder, err := zstd.NewWriter(nil)
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, manifest, chunk []byte) {
		manifest = bytes.ReplaceAll(manifest, []byte(chunkName), []byte(digest(chunk)))
		var m *Manifest
		var err error
		allocs.Limit(t, len(manifest), 200, func() {
			m, err = decode(fmt.Appendf(nil, `{"sha256":%q,"manifest":%s}`, digest(manifest), manifest))
		})
		if err != nil {
			return
		}
		encoded, err := m.encode()
		if err != nil {
			t.Fatalf("cannot encode a decoded manifest: %v", err)
		}
		if decoded, err := decode(encoded); err != nil || !slices.EqualFunc(decoded.Parts, m.Parts, Part.Equal) {
			t.Errorf("%+v came back as %+v, %v", m, decoded, err)
		}
		if raw, _ := m.Sizes(); raw <= 1<<24 {
			checkReads(t, m, constantStore{content: encoder.EncodeAll(chunk, nil)})
		}
	})
}

// checkReads calls every read method and checks that any error is ErrDamaged and includes the manifest key.
func checkReads(t *testing.T, m *Manifest, store blob.Store) {
	t.Helper()
	errs := []error{m.Verify(t.Context(), store)}
	values, err := m.ReadValues(t.Context(), store)
	errs = append(errs, err)
	if err == nil && len(values) != m.NumParameters() {
		t.Errorf("%d values, want %d", len(values), m.NumParameters())
	}
	for i := range m.Parts[0].Tables {
		for _, err := range m.Rows(t.Context(), store, i, 0) {
			errs = append(errs, err)
		}
	}
	for i := range m.Parts {
		state, err := m.ReadPart(t.Context(), store, uint32(i), 0)
		errs = append(errs, err)
		for _, source := range state.Sources {
			if source == nil {
				continue
			}
			for _, err := range source {
				errs = append(errs, err)
			}
		}
	}
	for _, err := range errs {
		if err != nil && (!errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), m.Key())) {
			t.Errorf("error does not identify the damaged checkpoint: %v", err)
		}
	}
}

// TestSpilledChunkLists covers parts that have too many chunks to list inline.
func TestSpilledChunkLists(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	commit := func(version uint64, base string, inlineLimits ...int) (*Manifest, []State) {
		t.Helper()
		m := Manifest{Training: "run/train", Version: version, ModelDigest: strings.Repeat("a", 64)}
		var states []State
		for i, limit := range inlineLimits {
			w, err := NewWriter(store)
			if err != nil {
				t.Fatal(err)
			}
			w.MostNamed = limit
			values := make([]float32, 2*chunkValues+5)
			for j := range values {
				values[j] = float32(i + j%97)
			}
			s := State{
				Training: m.Training, Version: version, Partition: uint32(i), Partitions: len(inlineLimits), First: i * len(values), Slots: [][]float32{values, make([]float32, len(values))},
				Tables: []sparse.Rows{{Keys: []uint64{uint64(i) + 1, 9}, Counts: []uint64{1, 2}, Used: []uint64{1, version}, Width: 1, Values: []float32{3, 4}}},
			}
			part, err := w.WritePart(t.Context(), s, base)
			if err != nil {
				t.Fatal(err)
			}
			states, m.Parts = append(states, s), append(m.Parts, part)
		}
		key, err := Commit(t.Context(), store, m)
		if err != nil {
			t.Fatal(err)
		}
		read, err := Read(t.Context(), store, key)
		if err != nil {
			t.Fatal(err)
		}
		return read, states
	}
	inline, _ := commit(1, "", 100, 100)
	spilled, states := commit(2, inline.Key(), 1, 100)
	if inline.Format != formatInline || spilled.Format != formatContents || spilled.Parts[0].Contents == nil || spilled.Parts[1].Contents != nil {
		t.Errorf("got formats %d and %d; only spilled chunk lists should need the newer format", inline.Format, spilled.Format)
	}
	checkReads(t, spilled, store)
	for i, want := range states {
		if got, err := spilled.ReadPart(t.Context(), store, uint32(i)); err != nil || !slices.Equal(got.Slots[0], want.Slots[0]) || !slices.Equal(got.Tables[0].Values, want.Tables[0].Values) {
			t.Errorf("partition %d came back changed: %v", i, err)
		}
	}
	raw, _ := spilled.Sizes()
	if wantRaw, _ := inline.Sizes(); raw != wantRaw || spilled.Parts[0].NumChunks() != inline.Parts[0].NumChunks() {
		t.Errorf("%d bytes in %d chunks, want %d in %d", raw, spilled.Parts[0].NumChunks(), wantRaw, inline.Parts[0].NumChunks())
	}
	spilledPart := spilled.Parts[0]
	if loaded, err := spilled.loadPart(t.Context(), store, 0); err != nil || !loaded.Equal(spilledPart) || !spilledPart.Equal(loaded) {
		t.Errorf("inline and spilled lists of the same chunks are not Equal: %v", err)
	}

	// The next checkpoint reuses the chunks, and Sweep keeps both them and the lists.
	last, states := commit(3, spilled.Key(), 1, 1)
	for i := range 2 {
		part, err := last.loadPart(t.Context(), store, i)
		if err != nil {
			t.Fatal(err)
		}
		if born := part.Slots[0][0].Born; born != 1 {
			t.Errorf("partition %d: a chunk that has not changed since version 1 was written again for version %d", i, born)
		}
	}
	if _, err := Sweep(t.Context(), store, "run/train", []string{last.Key()}); err != nil {
		t.Fatal(err)
	}
	if err := last.Verify(t.Context(), store); err != nil {
		t.Error(err)
	}
	if got, err := last.ReadPart(t.Context(), store, 1); err != nil || !slices.Equal(got.Slots[0], states[1].Slots[0]) {
		t.Errorf("changed after a sweep: %v", err)
	}

	// Corruption of a chunk list is detected too.
	list := last.Parts[1].Contents.Chunks[0].Key("run/train")
	if err := Confirm(t.Context(), store, last.Key(), list); err != nil {
		t.Errorf("intact list: %v", err)
	}
	if err := store.Put(t.Context(), list, []byte("torn")); err != nil {
		t.Fatal(err)
	}
	if err := Confirm(t.Context(), store, last.Key(), list); !errors.Is(err, ErrDamaged) {
		t.Errorf("a torn list: %v", err)
	}
	checkReads(t, last, store)
}

// A checkpoint from a later release must not be reported as damaged, or the leader would retire it.
func TestNewerFormatIsNotDamage(t *testing.T) {
	body := []byte(`{"format":4,"training":"run/train","version":1}`)
	_, err := Read(t.Context(), constantStore{content: fmt.Appendf(nil, `{"sha256":%q,"manifest":%s}`, digest(body), body)}, "checkpoints/run/train/000000000001-0.json")
	if !errors.Is(err, ErrNewer) || errors.Is(err, ErrDamaged) {
		t.Errorf("reading format 4: %v", err)
	}
}

// TestLargeManifestRoundTrips commits the manifest of a 500 GB checkpoint.
func TestLargeManifestRoundTrips(t *testing.T) {
	budget.FullOnly(t)
	const chunks, rows, width = 450_000, 1000, 256
	chunk := Chunk{SHA256: strings.Repeat("a", 64), Born: 1, Bytes: rows * rowBytes(width), Stored: rows * rowBytes(width)}
	m := Manifest{Training: "run/train", Version: 1, ModelDigest: chunk.SHA256, Parts: []Part{{
		Version: 1, Slots: [][]Chunk{nil}, Tables: []TablePart{{Rows: chunks * rows, Width: width, Chunks: slices.Repeat([]Chunk{chunk}, chunks)}},
	}}}
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	key, err := Commit(t.Context(), store, m)
	if err != nil {
		t.Fatal(err)
	}
	if read, err := Read(t.Context(), store, key); err != nil || len(read.Parts[0].Tables[0].Chunks) != chunks {
		t.Errorf("committed, but it cannot be read: %v", err)
	}
}
