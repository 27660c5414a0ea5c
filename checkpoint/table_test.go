package checkpoint_test

import (
	"errors"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/model/sparse"
)

// tableRows returns n rows of width 3, with ascending keys spread over the whole key space.
func tableRows(n int) sparse.Rows {
	rows := sparse.Rows{Keys: make([]uint64, n), Counts: make([]uint64, n), Used: make([]uint64, n), Width: 3, Values: make([]float32, 3*n)}
	for i := range n {
		rows.Keys[i] = uint64(i+1) * 0x9e3779b97f4a7c15
	}
	slices.Sort(rows.Keys)
	for i := range n {
		rows.Counts[i], rows.Used[i] = uint64(i), uint64(i%300)
	}
	for i := range rows.Values {
		rows.Values[i] = float32(math.Sqrt(float64(i)))
	}
	return rows
}

func TestRowsAreReadInKeyOrder(t *testing.T) {
	store := openMemory(t)
	states := partitions(10, 10)
	want := tableRows(100)
	states[0].Tables = []sparse.Rows{{Width: 3}}
	states[1].Tables = []sparse.Rows{{Width: 3}}
	shuffled := &states[1].Tables[0]
	for i := range want.Keys {
		from := i * 37 % 100
		shuffled.Keys = append(shuffled.Keys, want.Keys[from])
		shuffled.Counts = append(shuffled.Counts, want.Counts[from])
		shuffled.Used = append(shuffled.Used, want.Used[from])
		shuffled.Values = append(shuffled.Values, want.Row(from)...)
	}
	m := write(t, store, states)
	state, err := m.ReadPart(t.Context(), store, 1)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(state.Tables[0], want) {
		t.Errorf("read %d rows that differ in content or order", len(state.Tables[0].Keys))
	}
	if err := m.Verify(t.Context(), store); err != nil {
		t.Error(err)
	}
}

// liveState returns a partition with a live table. The index of each piece read is appended to reads.
func liveState(pieces []*sparse.Rows, reads *[]int) checkpoint.State {
	state := partitions(10)[0]
	slots := state.Slots
	state.Slots, state.Live = nil, &checkpoint.Live{
		Slots: len(slots), Values: len(slots[0]),
		Read: func(dst []float32, slot, first int) error { copy(dst, slots[slot][first:]); return nil },
		Tables: []checkpoint.LiveTable{{Width: 3, Pieces: len(pieces), Read: func(piece int) (*sparse.Rows, error) {
			*reads = append(*reads, piece)
			return pieces[piece], nil
		}}},
	}
	return state
}

// splitAt splits rows at the given indexes.
func splitAt(rows sparse.Rows, indexes ...int) (pieces []*sparse.Rows) {
	first := 0
	for _, end := range append(indexes, len(rows.Keys)) {
		pieces = append(pieces, &sparse.Rows{
			Keys: rows.Keys[first:end], Counts: rows.Counts[first:end], Used: rows.Used[first:end], Width: 3, Values: rows.Values[3*first : 3*end],
		})
		first = end
	}
	return pieces
}

func checkPieces(t *testing.T, source checkpoint.Source, want []*sparse.Rows) {
	t.Helper()
	i := 0
	for rows, err := range source {
		if err != nil || !reflect.DeepEqual(rows, want[i]) {
			t.Errorf("piece %d came back changed: %v", i, err)
		}
		i++
	}
	if i != len(want) {
		t.Errorf("%d pieces came back, want %d", i, len(want))
	}
}

// TestLargeTablesAreStreamed writes pieces in arbitrary order and reads the same pieces back.
func TestLargeTablesAreStreamed(t *testing.T) {
	store := openMemory(t)
	pieces := splitAt(tableRows(30), 5, 20)
	slices.Reverse(pieces)
	m := write(t, store, []checkpoint.State{liveState(slices.Insert(slices.Clone(pieces), 1, &sparse.Rows{Width: 3}), new([]int))})
	state, err := m.ReadPart(t.Context(), store, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	if n := len(state.Tables[0].Keys); n != 0 {
		t.Errorf("%d rows of the large table are in memory", n)
	}
	checkPieces(t, state.Sources[0], pieces)
}

func TestTableReadErrorAbortsWrite(t *testing.T) {
	errRead := errors.New("broken")
	state := liveState(splitAt(tableRows(1)), new([]int))
	state.Live.Tables[0].Read = func(int) (*sparse.Rows, error) { return nil, errRead }
	if _, err := checkpoint.WritePart(t.Context(), openMemory(t), state, ""); !errors.Is(err, errRead) {
		t.Errorf("error %v", err)
	}
}

func TestUnchangedPiecesAreNotRead(t *testing.T) {
	const numPieces, changed = 200, 7
	store := openMemory(t)
	var indexes []int
	for i := 1; i < numPieces; i++ {
		indexes = append(indexes, 2*i)
	}
	pieces := splitAt(tableRows(2*numPieces), indexes...)
	first := liveState(pieces, new([]int))
	base := write(t, store, []checkpoint.State{first})
	pieces[changed].Values[0]++
	next := func(version uint64, base string) (reads []int) {
		state := liveState(pieces, &reads)
		state.Version = version
		state.Live.Tables[0].Chunks, state.Live.Tables[0].Changed = first.Live.Tables[0].Chunks, func(piece int) bool { return piece == changed }
		checkPieces(t, writeWithBase(t, store, []checkpoint.State{state}, base).Rows(t.Context(), store, 0, 0), pieces)
		return reads
	}
	// A sample of unchanged pieces is read too, for scrubbing.
	if reads := next(400, base.Key()); !slices.Contains(reads, changed) || len(reads) < 2 || len(reads) > numPieces/8 {
		t.Errorf("pieces %v were read, want the one that changed and a sample of the others", reads)
	}
	// Chunks of an uncommitted checkpoint may be deleted at any time, so they cannot be reused.
	if reads := next(500, ""); len(reads) != numPieces {
		t.Errorf("%d pieces were read without a base, want all", len(reads))
	}
}

// A copy that joined late stores its rows at different positions than a copy that has expired rows.
func TestRechunkedRowsDoNotConflict(t *testing.T) {
	store := openMemory(t)
	m := *write(t, store, []checkpoint.State{liveState(splitAt(tableRows(30), 5, 20), new([]int))})
	for name, c := range map[string]struct {
		mutate func(rows sparse.Rows)
		want   error
	}{
		"nothing else":       {func(sparse.Rows) {}, nil},
		"a value":            {func(rows sparse.Rows) { rows.Values[40]++ }, checkpoint.ErrConflict},
		"a key":              {func(rows sparse.Rows) { rows.Keys[3]++ }, checkpoint.ErrConflict},
		"a use count":        {func(rows sparse.Rows) { rows.Counts[3]++ }, checkpoint.ErrConflict},
		"a last-use version": {func(rows sparse.Rows) { rows.Used[3]++ }, checkpoint.ErrConflict},
	} {
		rows := tableRows(30)
		c.mutate(rows)
		pieces := splitAt(rows, 12)
		slices.Reverse(pieces)
		part, err := checkpoint.WritePart(t.Context(), store, liveState(pieces, new([]int)), "")
		if err != nil {
			t.Fatal(err)
		}
		m.Parts = []checkpoint.Part{part}
		if _, err := checkpoint.Commit(t.Context(), store, m); !errors.Is(err, c.want) {
			t.Errorf("other chunks and %s: %v, want %v", name, err, c.want)
		}
	}
}

// The cost of checkpointing a large table must be proportional to the changes since the last checkpoint.
func TestNewRowChangesOneChunk(t *testing.T) {
	store := openMemory(t)
	digests := func(rows sparse.Rows) map[string]bool {
		state := partitions(10)[0]
		state.Tables = []sparse.Rows{rows}
		part, err := checkpoint.WritePart(t.Context(), store, state, "")
		if err != nil {
			t.Fatal(err)
		}
		set := map[string]bool{}
		for _, chunk := range part.Tables[0].Chunks {
			set[chunk.SHA256] = true
		}
		return set
	}
	rows := tableRows(100_000)
	before := digests(rows)
	if len(before) < 8 {
		t.Fatalf("%d chunks, want several", len(before))
	}
	rows.Keys = append(rows.Keys, 1<<63|12345)
	rows.Counts, rows.Used, rows.Values = append(rows.Counts, 1), append(rows.Used, 1), append(rows.Values, 1, 2, 3)
	newChunks := 0
	for digest := range digests(rows) {
		if !before[digest] {
			newChunks++
		}
	}
	if newChunks != 1 {
		t.Errorf("one new row changed %d chunks", newChunks)
	}
}

// H5: a checkpoint keeps only chunks that cannot be deleted, and finds a damaged one within 16 checkpoints.
func TestReusableChunks(t *testing.T) {
	const dir = "tables/team/run/train"
	store, state := openMemory(t), liveState(splitAt(tableRows(30), 10, 20), new([]int))
	state.Live.Tables[0].Dir = dir
	base := write(t, store, []checkpoint.State{state})
	chunks := base.Parts[0].Tables[0].Chunks
	w, err := checkpoint.NewWriter(store)
	if err = errors.Join(err, store.Delete(t.Context(), chunks[1].Key(training))); err != nil || base.Format != 3 {
		t.Fatalf("format %d, error %v", base.Format, err)
	}
	last := state
	last.IsLast = true
	for round := range 16 {
		if isReusable, err := w.Reusable(t.Context(), last, base.Key(), dir, chunks, round); err != nil || !isReusable[0] || isReusable[1] {
			t.Errorf("round %d: the last checkpoint may reuse %v, %v; want all but the missing chunk", round, isReusable, err)
		}
	}
	numRejected := func(base, dir string) (n [3]int) {
		for round := range 16 {
			isReusable, err := w.Reusable(t.Context(), state, base, dir, chunks, 1000+round)
			if err != nil {
				t.Fatal(err)
			}
			for i := range n {
				if !isReusable[i] {
					n[i]++
				}
			}
		}
		return n
	}
	for name, n := range map[string][3]int{"in the base": numRejected(base.Key(), dir), "held": numRejected("", "tables/team/later/train")} {
		if n != [3]int{0, 1, 0} {
			t.Errorf("chunks that are %s were rejected %v times, want the missing one once", name, n)
		}
	}
	for name, n := range map[string][3]int{"without a base": numRejected("", dir), "for a small table": numRejected(base.Key(), "")} {
		if n != [3]int{16, 16, 16} {
			t.Errorf("%s, chunks were rejected %v times, want always", name, n)
		}
	}
}

func TestOmittedRowsMustExist(t *testing.T) {
	store, state := openMemory(t), liveState(splitAt(tableRows(10)), new([]int))
	state.Live.Tables[0].Dir = "tables/team/run/train"
	m := write(t, store, []checkpoint.State{state})
	for name, change := range map[string]func(*checkpoint.TablePart){
		"a row beyond the chunk": func(t *checkpoint.TablePart) { t.Rows, t.Chunks[0].Omit = 9, "AAQ=" },
		"a wrong row count":      func(t *checkpoint.TablePart) { t.Chunks[0].Omit = "AQ==" },
		"no Base64":              func(t *checkpoint.TablePart) { t.Chunks[0].Omit = "?" },
		"an earlier format":      func(t *checkpoint.TablePart) { t.Dir = "" },
		"another prefix":         func(t *checkpoint.TablePart) { t.Chunks[0].Dir = "models/a/b/c" },
	} {
		invalid := *m
		invalid.Parts = slices.Clone(m.Parts)
		table := m.Parts[0].Tables[0]
		table.Chunks = slices.Clone(table.Chunks)
		change(&table)
		invalid.Parts[0].Tables = []checkpoint.TablePart{table}
		if _, err := checkpoint.Commit(t.Context(), openMemory(t), invalid); err == nil {
			t.Errorf("a manifest with %s was committed", name)
		}
	}
}
