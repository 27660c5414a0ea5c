package sparse

import (
	"math/rand/v2"
	"testing"
)

func TestIndexIsAMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for name, next := range map[string]func(i int) uint64{
		"random keys":     func(int) uint64 { return random.Uint64() },
		"small keys":      func(int) uint64 { return random.Uint64N(5000) },
		"upper bits only": func(int) uint64 { return random.Uint64N(5000) << 50 },
		"one partition":   func(int) uint64 { return 3<<61 | random.Uint64()>>3 },
	} {
		t.Run(name, func(t *testing.T) {
			var x Index
			missing := []uint32{1}
			x.FindAll(missing, []uint64{0})
			if x.Find(0) != -1 || missing[0] != NoSlot {
				t.Fatal("an empty index found a key")
			}
			want := map[uint64]int{}
			for i := range 20_000 {
				key := next(i)
				slot, known := want[key]
				if got := x.Find(key); (known && got != slot) || (!known && got != -1) {
					t.Fatalf("key %d is at %d, want %d (known: %v)", key, got, slot, known)
				}
				if !known {
					slot = len(want)
					want[key] = slot
				}
				if got, inserted := x.Insert(key); got != slot || inserted == known {
					t.Fatalf("key %d inserted at %d (new: %v), want %d", key, got, inserted, slot)
				}
			}
			if x.Len() != len(want) {
				t.Errorf("%d keys, want %d", x.Len(), len(want))
			}
			keys := []uint64{next(0), 0, random.Uint64()}
			for key := range want {
				keys = append(keys, key)
			}
			slots := make([]uint32, len(keys))
			x.FindAll(slots, keys)
			for i, slot := range slots {
				if int32(slot) != int32(x.Find(keys[i])) { // NoSlot is -1 as an int32.
					t.Fatalf("key %d is at %d of %d, want %d", keys[i], slot, len(want), x.Find(keys[i]))
				}
			}
		})
	}
}

func TestReserveKeepsKeys(t *testing.T) {
	var x Index
	for key := range uint64(100) {
		x.Insert(key)
	}
	x.Reserve(10_000)
	if entries := len(x.entries); 2*10_000 > entries {
		t.Errorf("%d entries for 10,000 keys", entries)
	}
	for key := range uint64(100) {
		if slot := x.Find(key); slot != int(key) {
			t.Fatalf("key %d is at %d", key, slot)
		}
	}
}

func TestPartitionsFollowTheOrderOfKeys(t *testing.T) {
	for _, partitions := range []int{1, 2, 3, 6, 1000} {
		last := 0
		keys := make([]uint64, 1<<12)
		for i := range keys {
			keys[i] = uint64(i) << 52
		}
		for i := range uint64(1 << 12) {
			p := Partition(i<<52, partitions)
			if first, end := Cut(keys, partitions, p); int(i) < first || int(i) >= end {
				t.Fatalf("key %d of %d partitions is in %d, whose keys are [%d, %d)", i, partitions, p, first, end)
			}
			if p < last || p >= partitions {
				t.Fatalf("key %#x of %d partitions is in %d, the one before in %d", i<<52, partitions, p, last)
			}
			last = p
		}
		if last != partitions-1 {
			t.Errorf("the last of %d partitions has no keys", partitions)
		}
	}
}

func TestDigestIsOrderIndependent(t *testing.T) {
	var h Hasher
	row := func(key uint64) []float32 { return []float32{float32(key), 1} }
	var all, left, right, other Digest
	for key := range uint64(10) {
		h.Add(&all, key, row(key))
		h.Add(&right, 9-key, row(9-key))
	}
	if all != right {
		t.Error("the order of rows changes the digest")
	}
	for key := range uint64(5) {
		h.Remove(&right, key, row(key))
		h.Add(&left, key, row(key))
	}
	left.Join(right)
	if left != all {
		t.Error("the joined halves differ from the digest of the whole")
	}
	h.Add(&other, 3, row(4))
	h.Add(&right, 3, row(3))
	h.Remove(&right, 3, row(3))
	if other == (Digest{}) || right.Rows != 5 {
		t.Errorf("digests %v and %v", other, right)
	}
	decoded, err := DecodeDigest(all.Append(nil))
	if err != nil || decoded != all {
		t.Errorf("decoded %v, %v; want %v", decoded, err, all)
	}
	if _, err := DecodeDigest(nil); err == nil {
		t.Error("DecodeDigest(nil) succeeded, want an error")
	}
}

func TestHasherDoesNotAllocate(t *testing.T) {
	var h Hasher
	var d Digest
	values := make([]float32, 16)
	h.Add(&d, 1, values)
	if n := testing.AllocsPerRun(100, func() { h.Add(&d, 2, values) }); n != 0 {
		t.Errorf("%v allocations for a row", n)
	}
}

func BenchmarkFind(b *testing.B) {
	random := rand.New(rand.NewPCG(1, 2))
	var x Index
	keys := make([]uint64, 1<<14)
	for i := range keys {
		keys[i] = random.Uint64()
		x.Insert(keys[i])
	}
	sum := 0
	for i := 0; b.Loop(); i++ {
		sum += x.Find(keys[i&(len(keys)-1)])
	}
	_ = sum
}
