package shard

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/weir-ml/weir/internal/model/sparse"
)

// The test saves some snapshots and drops others while rows are created, updated and expired. A piece that is reported
// unchanged must equal its saved rows.
func TestDirtyTrackingMissesNoChange(t *testing.T) {
	unchanged := make([]int, 4) // by table
	for seed := range uint64(4) {
		random := rand.New(rand.NewPCG(seed, 2))
		cfg := testConfig(t, 1, 17)
		cfg.Tables = testTables(t)
		cfg.Tables[0].Spec = TableSpec{AdmitAfter: 2, ExpireAfter: 16}
		cfg.Tables[2].Spec = TableSpec{Disk: true, Memory: 6 * 400_000}
		p := newPartition(t, cfg)
		saved := make(map[[2]int]*sparse.Rows) // by table and piece
		for range 150 {
			if random.IntN(3) > 0 {
				trainSome(t, p, random)
			}
			f, pieces := p.Freeze(), make(map[[2]int]*sparse.Rows)
			if random.IntN(4) == 0 {
				trainSome(t, p, random)
			}
			for table := range f.NumTables() {
				numPieces, size := f.Pieces(table, 100)
				for piece := range numPieces {
					name, rows := [2]int{table, piece}, new(sparse.Rows)
					changed := f.Changed(table, piece*size, size)
					if _, err := f.Rows(rows, table, piece*size, size); err != nil {
						t.Fatal(err)
					}
					pieces[name] = rows
					if changed {
						continue
					}
					unchanged[table]++
					if !reflect.DeepEqual(rows, saved[name]) {
						t.Fatalf("seed %d, version %d: piece %d of table %d has changed unnoticed", seed, f.Version, piece, table)
					}
				}
			}
			if random.IntN(3) > 0 {
				f.MarkSaved()
				saved = pieces
			}
			f.Close()
		}
	}
	for table, n := range unchanged {
		if n == 0 {
			t.Errorf("no piece of table %d was ever reported unchanged", table)
		}
	}
}
