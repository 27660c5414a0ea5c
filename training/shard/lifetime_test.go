package shard

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/model/sparse"
	"github.com/weir-ml/weir/training/optim"
)

// withTable returns a partition with one table of dimension 1. Row i starts at i and decreases by 0.25 per update.
func withTable(t testing.TB, spec TableSpec) *Partition {
	t.Helper()
	cfg := testConfig(t, 1, 8)
	cfg.Tables = testTables(t)[:1]
	cfg.Tables[0].Spec = spec
	var err error
	if cfg.Tables[0].Optimizer, err = optim.New(optim.Spec{Name: "sgd", Rate: 0.25}); err != nil {
		t.Fatal(err)
	}
	return newPartition(t, cfg)
}

// applyUnitGradient applies a gradient of 1 to the given rows.
func applyUnitGradient(t testing.TB, p *Partition, rows ...int) {
	t.Helper()
	var keys []uint64
	for _, row := range rows {
		keys = append(keys, testKey(row))
	}
	if _, err := pushRows(p, p.Version(), 1, keys...); err != nil {
		t.Fatal(err)
	}
	if err := p.Apply(p.Reduce()); err != nil {
		t.Fatal(err)
	}
}

func valueAt(t testing.TB, p *Partition, version uint64, row int) float32 {
	t.Helper()
	var value [1]float32
	if err := p.ReadRows(version, 0, &Names{Keys: []uint64{testKey(row)}}, value[:]); err != nil {
		t.Fatal(err)
	}
	return value[0]
}

func TestRowIsAdmittedAtThreshold(t *testing.T) {
	p := withTable(t, TableSpec{AdmitAfter: 3})
	for version, want := range []float32{1, 1, 1, 0.75, 0.5} {
		if got := valueAt(t, p, uint64(version), 1); got != want {
			t.Errorf("version %d: row 1 has %v, want %v", version, got, want)
		}
		size := p.TableSizes()[0]
		if created := version >= 3; size.Rows == 1 != created || size.Waiting == 1 == (created || version == 0) {
			t.Errorf("version %d: %+v", version, size)
		}
		p = restart(t, p.cfg, p)
		applyUnitGradient(t, p, 1)
	}
	if row := copyState(t, p).Tables[0]; !slices.Equal(row.Counts, []uint64{5}) {
		t.Errorf("got reference count %v, want 5", row.Counts)
	}
}

func TestUnusedRowExpires(t *testing.T) {
	for _, withRestart := range []bool{false, true} {
		// Rows expire at even versions, after 16 versions without use.
		p := withTable(t, TableSpec{ExpireAfter: 16})
		applyUnitGradient(t, p, 1, 2, 3)
		for p.Version() < 17 {
			applyUnitGradient(t, p, 2)
			if withRestart {
				p = restart(t, p.cfg, p)
			}
		}
		if got := valueAt(t, p, 17, 1); got != 0.75 {
			t.Errorf("version 17: row 1 has %v, want 0.75", got)
		}
		p.Digests()
		applyUnitGradient(t, p, 2)
		if before, now := valueAt(t, p, 17, 1), valueAt(t, p, 18, 1); before != 0.75 || now != 1 {
			t.Errorf("row 1 is %v at version 17 and %v at 18, want 0.75 and its initial value 1", before, now)
		}
		if rows := copyState(t, p).Tables[0]; !slices.Equal(rows.Keys, []uint64{testKey(2)}) || p.TableSizes()[0].Rows != 1 {
			t.Errorf("%d rows are left, want row 2 alone", len(rows.Keys))
		}
		var want sparse.Digest
		new(sparse.Hasher).Add(&want, testKey(2), []float32{valueAt(t, p, 18, 2)})
		if got := p.Digests()[0]; got != want {
			t.Errorf("digest %v, want that of row 2: %v", got, want)
		}
		applyUnitGradient(t, p, 1, 3)
		if got := valueAt(t, p, 19, 1); got != 0.75 {
			t.Errorf("recreated row 1 is %v, want 0.75", got)
		}
	}
}

func TestUnadmittedKeysExpire(t *testing.T) {
	p := withTable(t, TableSpec{AdmitAfter: 3, ExpireAfter: 4})
	applyUnitGradient(t, p, 1)
	applyUnitGradient(t, p, 1)
	for p.Version() < 6 {
		applyUnitGradient(t, p, 2)
	}
	if size := p.TableSizes()[0]; size.Waiting != 0 || size.Rows != 1 {
		t.Errorf("%+v, want row 2 alone", size)
	}
}

func TestFullTableReturnsErrFull(t *testing.T) {
	p := withTable(t, TableSpec{Memory: 6 * 1000})
	for row := 0; ; row++ {
		if _, err := pushRows(p, p.Version(), 1, testKey(row)); err != nil {
			t.Fatal(err)
		}
		err := p.Apply(p.Reduce())
		if err == nil && row < 100 {
			continue
		}
		if !errors.Is(err, ErrFull) || !strings.Contains(err.Error(), "table t") || !strings.Contains(err.Error(), "raise table.memory") {
			t.Errorf("after %d rows: error %v", row, err)
		}
		return
	}
}

func TestPrecisionRoundsWithoutBias(t *testing.T) {
	for name, bits := range map[string]int{"fp16": 11, "bf16": 8} {
		p := withTable(t, TableSpec{Precision: name})
		// Each update is a quarter of the ulp just below 1.
		distance := 1 / float32(int(1)<<bits)
		optimizer, err := optim.New(optim.Spec{Name: "sgd", Rate: distance / 4})
		if err != nil {
			t.Fatal(err)
		}
		p.tables[0].Optimizer = optimizer
		const steps = 400
		for range steps {
			applyUnitGradient(t, p, 1)
		}
		got, want := valueAt(t, p, steps, 1), 1-steps*distance/4
		// An update moves the value by one ulp with probability 1/4, so the standard deviation is √(400·3/16) ≈ 9 ulps.
		if got-want > 40*distance || want-got > 40*distance || got == 1 {
			t.Errorf("%s: %v after %d small steps, want about %v", name, got, steps, want)
		}
		if scaled := float64(got) / float64(distance); scaled != float64(int(scaled)) {
			t.Errorf("%s: %v is not representable", name, got)
		}
	}
}
