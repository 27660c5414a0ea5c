package shard

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// Updating rows through cached locations must equal updating them by key. The test covers new rows, rows shared between
// contributions, and a worker without cached locations.
func TestCachedLocationsMatchKeyLookup(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 7))
			const replicas = 3
			cfg := testConfig(t, replicas, 8)
			cfg.Tables = testTables(t)
			byKeys, byNames := newPartition(t, cfg), newPartition(t, cfg)
			for step := range uint64(15) {
				uncached := random.IntN(2 * replicas)
				for replica := range replicas {
					gradients := replicaRows(t, byKeys, step, replica)
					batch := byNames.TableBuffer()
					for i, g := range gradients {
						names, dimension := Names{Keys: g.Keys}, cfg.Tables[i].Dimension
						if replica != uncached {
							if err := byNames.ReadRows(step, i, &names, make([]float32, len(g.Values))); err != nil {
								t.Fatal(err)
							}
						}
						batch[i].Take(&names, dimension)
						copy(batch[i].Counts, g.Counts)
						copy(batch[i].Values, g.Values)
					}
					for p, tables := range map[*Partition][]RowGradients{byKeys: gradients, byNames: batch} {
						c := Contribution{Name: Name{Subtree: Subtree{replica, replica + 1}, Records: 1}, Step: step, Gradient: make([]float32, p.Len()), Tables: tables}
						if _, err := p.Add(c); err != nil {
							t.Fatal(err)
						}
					}
				}
				mustApply(t, byKeys, byKeys.Reduce())
				mustApply(t, byNames, byNames.Reduce())
			}
			if byKeys.chain != byNames.chain || !slices.Equal(byKeys.Digests(), byNames.Digests()) {
				t.Error("rows updated through cached locations differ from rows updated by key")
			}
		})
	}
}

// After Reset, a Names must not update the row that it was last read for.
func TestResetInvalidatesCachedLocations(t *testing.T) {
	p := withTable(t, TableSpec{})
	applyUnitGradient(t, p, 1, 2)
	names := Names{Keys: []uint64{testKey(1)}}
	if err := p.ReadRows(1, 0, &names, make([]float32, 1)); err != nil {
		t.Fatal(err)
	}
	names.Reset([]uint64{testKey(2)})
	tables := p.TableBuffer()
	tables[0].Take(&names, 1)
	tables[0].Counts[0], tables[0].Values[0] = 1, 1
	if _, err := p.Add(Contribution{Name: Name{Subtree: Subtree{0, 1}, Records: 1}, Step: 1, Gradient: make([]float32, p.Len()), Tables: tables}); err != nil {
		t.Fatal(err)
	}
	mustApply(t, p, p.Reduce())
	if one, two := valueAt(t, p, 2, 1), valueAt(t, p, 2, 2); one != 0.75 || two != 1.5 {
		t.Errorf("the rows have %v and %v, want 0.75 and 1.5", one, two)
	}
}
