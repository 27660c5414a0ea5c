package checkpoint_test

import (
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model/sparse"
)

const training = "01J9ZX/train"

// modelDigest is a placeholder; this package treats model digests as opaque.
var modelDigest = strings.Repeat("0123456789abcdef", 4)

func openMemory(t *testing.T) blob.Store {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	return store
}

// partitions returns one state per size, each with parameters and one slot of optimizer state.
func partitions(sizes ...int) []checkpoint.State {
	var states []checkpoint.State
	first := 0
	for p, size := range sizes {
		values, momentum := make([]float32, size), make([]float32, size)
		for i := range values {
			values[i] = float32(math.Sin(float64(first + i)))
			momentum[i] = float32(i % 7)
		}
		states = append(states, checkpoint.State{
			Training: training, Lineage: 2, Version: 300, Partition: uint32(p), First: first,
			Slots: [][]float32{values, momentum}, Chain: [32]byte{byte(p), 1},
		})
		first += size
	}
	return states
}

// write commits a checkpoint of the states and reads its manifest back.
func write(t *testing.T, store blob.Store, states []checkpoint.State) *checkpoint.Manifest {
	t.Helper()
	return writeWithBase(t, store, states, "")
}

// writeWithBase is like write, but reuses chunks from the base manifest.
func writeWithBase(t *testing.T, store blob.Store, states []checkpoint.State, base string) *checkpoint.Manifest {
	t.Helper()
	m := checkpoint.Manifest{
		Training: training, Lineage: states[0].Lineage, Version: states[0].Version, ModelDigest: modelDigest,
		Numerics: "f32-test", Created: time.Unix(1_800_000_000, 0).UTC(),
	}
	for _, state := range states {
		part, err := checkpoint.WritePart(t.Context(), store, state, base)
		if err != nil {
			t.Fatal(err)
		}
		// Parts reach the coordinator as JSON, in any order.
		encoded, err := json.Marshal(part)
		if err != nil {
			t.Fatal(err)
		}
		var received checkpoint.Part
		if err := json.Unmarshal(encoded, &received); err != nil {
			t.Fatal(err)
		}
		m.Parts = slices.Insert(m.Parts, 0, received)
	}
	key, err := checkpoint.Commit(t.Context(), store, m)
	if err != nil {
		t.Fatal(err)
	}
	read, err := checkpoint.Read(t.Context(), store, key)
	if err != nil {
		t.Fatal(err)
	}
	return read
}

func TestRoundTrip(t *testing.T) {
	store := openMemory(t)
	// Cover a single value, an empty partition and multiple chunks.
	want := partitions(1, 0, 270_000)
	m := write(t, store, want)
	for _, state := range want {
		got, err := m.ReadPart(t.Context(), store, state.Partition)
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(got, state) {
			t.Errorf("partition %d changed in the round trip", state.Partition)
		}
	}
	values, err := m.ReadValues(t.Context(), store)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(values, slices.Concat(want[0].Slots[0], want[1].Slots[0], want[2].Slots[0])) {
		t.Error("the flat vector is not the concatenation of the partitions")
	}
	if err := m.Verify(t.Context(), store); err != nil {
		t.Error(err)
	}
	if _, err := m.ReadPart(t.Context(), store, 3); err == nil {
		t.Error("ReadPart returns a partition that does not exist")
	}
	if raw, stored := m.Sizes(); raw != 270_001*2*4 || stored <= 0 || m.NumParameters() != 270_001 {
		t.Errorf("sizes are %d raw, %d stored, %d parameters", raw, stored, m.NumParameters())
	}
}

func TestUnchangedChunksAreDeduplicated(t *testing.T) {
	store := openMemory(t)
	states := partitions(1000)
	base := write(t, store, states).Key()
	before, err := store.List(t.Context(), "checkpoints/"+training+"/chunks/")
	if err != nil {
		t.Fatal(err)
	}
	states[0].Version++
	states[0].Slots[1] = make([]float32, 1000)
	writeWithBase(t, store, states, base)
	after, err := store.List(t.Context(), "checkpoints/"+training+"/chunks/")
	if err != nil {
		t.Fatal(err)
	}
	if len(before) != 2 || len(after) != 3 {
		t.Errorf("%d chunks, then %d; want 2, then 3: only the second slot changed", len(before), len(after))
	}
}

func TestCommitIsIdempotent(t *testing.T) {
	store := openMemory(t)
	m := *write(t, store, partitions(10, 10))
	m.Created = m.Created.Add(time.Second)
	if key, err := checkpoint.Commit(t.Context(), store, m); err != nil || key != m.Key() {
		t.Errorf("Commit with identical content = %q, %v; want success", key, err)
	}
	m.ModelDigest = strings.Repeat("f", 64)
	if _, err := checkpoint.Commit(t.Context(), store, m); !errors.Is(err, checkpoint.ErrConflict) {
		t.Errorf("Commit with different content: got %v, want ErrConflict", err)
	}
}

// Equal compares all content, but ignores compressed sizes and the version that first wrote a chunk.
func TestPartEqualComparesContent(t *testing.T) {
	store := openMemory(t)
	state := partitions(10)[0]
	state.Tables = []sparse.Rows{tableRows(5), {Width: 2}}
	part := func(mutate func(s *checkpoint.State)) checkpoint.Part {
		s := state
		s.Slots = [][]float32{slices.Clone(state.Slots[0]), slices.Clone(state.Slots[1])}
		s.Tables = []sparse.Rows{tableRows(5), {Width: 2}}
		mutate(&s)
		p, err := checkpoint.WritePart(t.Context(), store, s, "")
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	report := part(func(*checkpoint.State) {})
	for name, mutate := range map[string]func(s *checkpoint.State){
		"a parameter":                    func(s *checkpoint.State) { s.Slots[0][3]++ },
		"the optimizer's state":          func(s *checkpoint.State) { s.Slots[1][3]++ },
		"the digest of earlier versions": func(s *checkpoint.State) { s.Chain[0]++ },
		"a value of a row":               func(s *checkpoint.State) { s.Tables[0].Values[1]++ },
		"a row's use count":              func(s *checkpoint.State) { s.Tables[0].Counts[1]++ },
		"an extra row":                   func(s *checkpoint.State) { s.Tables[0] = tableRows(6) },
		"rows that are in another table": func(s *checkpoint.State) { s.Tables = []sparse.Rows{{Width: 3}, tableRows(5)} },
		"the offset":                     func(s *checkpoint.State) { s.First++ },
		"only the version":               func(s *checkpoint.State) { s.Version++ },
	} {
		if other := part(mutate); report.Equal(other) || other.Equal(report) {
			t.Errorf("two reports that differ in %s count as equal", name)
		}
	}
	identical := part(func(*checkpoint.State) {})
	identical.Slots[0][0].Stored, identical.Slots[0][0].Born = 1, 1
	if !report.Equal(identical) {
		t.Error("two reports of the same content differ")
	}
}

func TestCommitRejectsInvalidManifests(t *testing.T) {
	store := openMemory(t)
	states := partitions(10, 10)
	for i := range states {
		states[i].Tables = []sparse.Rows{tableRows(5)}
	}
	valid := write(t, store, states)
	for name, corrupt := range map[string]func(*checkpoint.Manifest){
		"no parts":                  func(m *checkpoint.Manifest) { m.Parts = nil },
		"a missing part":            func(m *checkpoint.Manifest) { m.Parts = m.Parts[1:] },
		"the same part twice":       func(m *checkpoint.Manifest) { m.Parts[1] = m.Parts[0] },
		"a part of another version": func(m *checkpoint.Manifest) { m.Parts[1].Version-- },
		"a missing table":           func(m *checkpoint.Manifest) { m.Parts[1].Tables = nil },
		"a missing row":             func(m *checkpoint.Manifest) { m.Parts[1].Tables = []checkpoint.TablePart{{Rows: 1, Width: 3}} },
		"rows of another width":     func(m *checkpoint.Manifest) { m.Parts[1].Tables = []checkpoint.TablePart{{Width: 2}} },
		"a truncated row": func(m *checkpoint.Manifest) {
			chunk := checkpoint.Chunk{SHA256: modelDigest, Bytes: 35}
			m.Parts[1].Tables = []checkpoint.TablePart{{Width: 3, Chunks: []checkpoint.Chunk{chunk}}}
		},
		"a missing slot":      func(m *checkpoint.Manifest) { m.Parts[1].Slots = m.Parts[1].Slots[1:] },
		"a missing chunk":     func(m *checkpoint.Manifest) { m.Parts[1].Slots = [][]checkpoint.Chunk{{}, {}} },
		"a huge value count":  func(m *checkpoint.Manifest) { m.Parts[1].Values = 1 << 50 },
		"an invalid job name": func(m *checkpoint.Manifest) { m.Training = "../.." },
		"no model digest":     func(m *checkpoint.Manifest) { m.ModelDigest = "" },
		"a version too large": func(m *checkpoint.Manifest) { m.Version = 1e12 },
	} {
		m := *valid
		m.Parts = slices.Clone(valid.Parts)
		corrupt(&m)
		if key, err := checkpoint.Commit(t.Context(), store, m); err == nil || errors.Is(err, checkpoint.ErrConflict) {
			t.Errorf("%s: Commit = %q, %v; want a validation error", name, key, err)
		}
	}
}

// After any corruption, a reader gets either an error or exactly the content that was written.
func TestCorruptionIsDetected(t *testing.T) {
	clean := openMemory(t)
	want := partitions(40, 2)
	key := write(t, clean, want).Key()
	objects, err := clean.List(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	rapid.Check(t, func(r *rapid.T) {
		object := rapid.SampledFrom(objects).Draw(r, "object")
		content, err := clean.Get(t.Context(), object.Key, object.Bytes)
		if err != nil {
			r.Fatal(err)
		}
		original := slices.Clone(content)
		offset := rapid.IntRange(0, len(content)-1).Draw(r, "at")
		switch rapid.SampledFrom([]string{"flip", "cut", "grow"}).Draw(r, "damage") {
		case "flip":
			content[offset] ^= 1 << rapid.IntRange(0, 7).Draw(r, "bit")
		case "cut":
			content = content[:offset]
		case "grow":
			content = append(content, content[:offset+1]...)
		}
		if err := clean.Put(t.Context(), object.Key, content); err != nil {
			r.Fatal(err)
		}
		defer func() {
			if err := clean.Put(t.Context(), object.Key, original); err != nil {
				r.Fatal(err)
			}
		}()
		m, err := checkpoint.Read(t.Context(), clean, key)
		for _, state := range want {
			var got checkpoint.State
			if err == nil {
				got, err = m.ReadPart(t.Context(), clean, state.Partition)
			}
			if err == nil && !reflect.DeepEqual(got, state) {
				r.Fatalf("partition %d was silently corrupted", state.Partition)
			}
		}
		if err != nil && (!errors.Is(err, checkpoint.ErrDamaged) || !strings.Contains(err.Error(), object.Key)) {
			r.Fatalf("the error does not name %s as damaged: %v", object.Key, err)
		}
	})
}

func TestCorruptChunkIsRewritten(t *testing.T) {
	store := openMemory(t)
	states := partitions(100)
	m := write(t, store, states)
	objects, err := store.List(t.Context(), "checkpoints/"+training+"/chunks/")
	if err != nil {
		t.Fatal(err)
	}
	key := objects[0].Key
	corrupt := func() {
		if err := store.Put(t.Context(), key, []byte("torn")); err != nil {
			t.Fatal(err)
		}
		if err := m.Verify(t.Context(), store); !errors.Is(err, checkpoint.ErrDamaged) || !strings.Contains(err.Error(), key) {
			t.Fatalf("Verify does not name the torn chunk: %v", err)
		}
	}
	corrupt()
	write(t, store, states) // the same version
	if err := m.Verify(t.Context(), store); err != nil {
		t.Error(err)
	}
	corrupt()
	last := states[0]
	last.Version, last.IsLast = m.Version+1000, true
	if err := writeWithBase(t, store, []checkpoint.State{last}, m.Key()).Verify(t.Context(), store); err != nil {
		t.Errorf("the last checkpoint of a job reuses the corrupt chunk: %v", err)
	}
	// Other checkpoints reuse the corrupt chunk until one of them scrubs it.
	for base := m.Key(); ; {
		states[0].Version++
		next := writeWithBase(t, store, states, base)
		if next.Verify(t.Context(), store) == nil {
			break
		}
		base = next.Key()
		if next.Version > m.Version+200 {
			t.Fatal("the corrupt chunk was never detected")
		}
	}
}

func TestListSkipsCorruptManifest(t *testing.T) {
	store := openMemory(t)
	states := partitions(10)
	var corruptKey string
	for _, c := range []struct {
		lineage uint32
		version uint64
	}{{10, 200}, {9, 200}, {1, 1000}, {1, 100}} {
		states[0].Lineage, states[0].Version = c.lineage, c.version
		corruptKey = write(t, store, states).Key()
	}
	if err := store.Put(t.Context(), corruptKey, []byte("{}")); err != nil {
		t.Fatal(err)
	}
	manifests, err := checkpoint.List(t.Context(), store, "checkpoints/01J9ZX/")
	if !errors.Is(err, checkpoint.ErrDamaged) || !strings.Contains(err.Error(), corruptKey) {
		t.Errorf("the error does not name %s: %v", corruptKey, err)
	}
	var got [][2]uint64
	for _, m := range manifests {
		got = append(got, [2]uint64{m.Version, uint64(m.Lineage)})
	}
	if want := [][2]uint64{{200, 9}, {200, 10}, {1000, 1}}; !reflect.DeepEqual(got, want) {
		t.Errorf("versions and lineages are %v, want %v", got, want)
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte(`{"sha256":"44136fa355b3678a1146ad16f7e8649e94fb4fc21fe77e8310c060f61caaff8a","manifest":{}}`))
	f.Add([]byte(`{"manifest":null}`))
	f.Fuzz(func(t *testing.T, content []byte) {
		store := openMemory(t)
		key := "checkpoints/" + training + "/000000000300-2.json"
		if err := store.Put(t.Context(), key, content); err != nil {
			t.Fatal(err)
		}
		if m, err := checkpoint.Read(t.Context(), store, key); err == nil && m.Key() != key {
			t.Errorf("read %s under the name %s", m.Key(), key)
		}
	})
}
