package wal

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-ml/weir/internal/test/budget"
)

// faultyDisk creates files that fail with ENOSPC after a number of operations.
type faultyDisk struct{ remainingOps int } // operations left; negative for unlimited

func (d *faultyDisk) consumeOp() error {
	if d.remainingOps == 0 {
		return syscall.ENOSPC
	}
	d.remainingOps--
	return nil
}

func (d *faultyDisk) create(name string, flag int) (file, error) {
	if err := d.consumeOp(); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(name, flag, 0o600)
	return fullFile{osFile{f}, d}, err
}

type fullFile struct {
	osFile
	disk *faultyDisk
}

// WriteAt simulates a partial write when the disk is full.
func (f fullFile) WriteAt(p []byte, offset int64) (int, error) {
	if err := f.disk.consumeOp(); err != nil {
		n, _ := f.File.WriteAt(p[:len(p)*2/3], offset)
		return n, err
	}
	return f.File.WriteAt(p, offset)
}

// Sync may fail even though the write succeeded. It does not sync, because the tests simulate no power failure here.
func (f fullFile) Sync() error { return f.disk.consumeOp() }

func readEntries(t *testing.T, log raft.LogStore) (entries []string) {
	t.Helper()
	first, err := log.FirstIndex()
	last, lastErr := log.LastIndex()
	if err := errors.Join(err, lastErr); err != nil {
		t.Fatal(err)
	}
	for index := first; index <= last && last > 0; index++ {
		entry := new(raft.Log)
		if err := log.GetLog(index, entry); err != nil {
			t.Fatalf("entry %d of %d to %d: %v", index, first, last, err)
		}
		entries = append(entries, fmt.Sprint(entry.Index, entry.Term, entry.Type, entry.AppendedAt.UnixNano(), string(entry.Extensions), string(entry.Data)))
	}
	return entries
}

// The log contains exactly the appends that succeeded, across any sequence of full disks and crashes.
func TestLogKeepsExactlyTheSuccessfulAppends(t *testing.T) {
	const fileBytes = 8 << 10
	failures := 0
	for seed := range budget.Size[uint64](5, 15) {
		r := rand.New(rand.NewPCG(seed, 0))
		d := &faultyDisk{remainingOps: -1}
		directory := t.TempDir()
		log, err := open(directory, fileBytes, d.create)
		if err != nil {
			t.Fatal(err)
		}
		want := raft.NewInmemStore()
		for step := range uint64(300) {
			first, _ := want.FirstIndex() // An in-memory store cannot fail.
			last, _ := want.LastIndex()
			var change func(store raft.LogStore) error
			d.remainingOps = -1
			switch kind := r.IntN(10); {
			case kind == 0 && last > first:
				cut := first + r.Uint64N(last-first)
				change = func(store raft.LogStore) error { return store.DeleteRange(first, cut) }
			case kind == 1 && last > first:
				cut := last - r.Uint64N(last-first)
				change = func(store raft.LogStore) error { return store.DeleteRange(cut, last) }
			case kind == 2: // crash
				old := log
				if log, err = open(directory, fileBytes, d.create); err != nil {
					t.Fatalf("seed %d, step %d: %v", seed, step, err)
				}
				if err := old.Close(); err != nil {
					t.Fatal(err)
				}
				// Extra entries at either end are harmless: a snapshot covers the older ones, and the newer ones were
				// never acknowledged.
				start, end := log.first, log.last()
				if (start > first && first != 0) || end < last {
					t.Fatalf("seed %d, step %d: the log has %d to %d of %d to %d", seed, step, start, end, first, last)
				}
				if first > 0 && start < first {
					err = log.DeleteRange(start, first-1)
				}
				if err := errors.Join(err, log.DeleteRange(last+1, max(last+1, end))); err != nil {
					t.Fatal(err)
				}
				change = func(raft.LogStore) error { return nil }
			default:
				index := last + 1
				if r.IntN(20) == 0 {
					index += 100 // after a snapshot
				}
				batch := make([]*raft.Log, 1+r.IntN(5))
				for i := range batch {
					batch[i] = &raft.Log{
						Index: index + uint64(i), Term: step, Type: raft.LogType(r.IntN(6)), AppendedAt: time.Unix(1, int64(step)),
						Extensions: make([]byte, r.IntN(3)), Data: make([]byte, r.IntN(1500)),
					}
				}
				if r.IntN(3) == 0 {
					d.remainingOps = r.IntN(4)
				}
				change = func(store raft.LogStore) error {
					if index > last+1 && store == raft.LogStore(want) && last > 0 {
						if err := store.DeleteRange(first, last); err != nil {
							return err
						}
					}
					return store.StoreLogs(batch)
				}
				if index > last+1 {
					d.remainingOps = -1
				}
			}
			if err := change(log); err != nil {
				failures++
			} else if err := change(want); err != nil {
				t.Fatal(err)
			}
			if got, want := readEntries(t, log), readEntries(t, want); !slices.Equal(got, want) {
				t.Fatalf("seed %d, step %d: the log has %d entries, want %d\n%.200q\n%.200q", seed, step, len(got), len(want), got, want)
			}
		}
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if failures < budget.Size(15, 50) {
		t.Errorf("the disk was full only %d times", failures)
	}
}

// A torn final write is truncated, but corruption of a durable entry is reported.
func TestCorruptionIsDistinguishedFromTornWrite(t *testing.T) {
	write := func(t *testing.T) (directory, name string, log *Log) {
		directory = t.TempDir()
		log, err := Open(directory)
		if err != nil {
			t.Fatal(err)
		}
		for index := range uint64(3) {
			batch := []*raft.Log{{Index: 2*index + 1, Data: make([]byte, 50)}, {Index: 2*index + 2, Data: make([]byte, 50)}}
			if err := log.StoreLogs(batch); err != nil {
				t.Fatal(err)
			}
		}
		return directory, filepath.Join(directory, segmentName(1)), log
	}
	const size = fixedBytes + 50
	for _, test := range []struct {
		offset int64 // offset of the corrupted byte
		want   uint64
	}{
		{0, 0},
		{size - 1, 0},
		{3*size + 60, 0},
		{4*size + 60, 4}, // in the last write, whose second entry is intact
		{5*size + 60, 5},
	} {
		directory, name, log := write(t)
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
		content, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		content[test.offset]++
		if err := os.WriteFile(name, content, 0o600); err != nil {
			t.Fatal(err)
		}
		log, err = Open(directory)
		if test.want == 0 {
			if !errors.Is(err, ErrDamaged) {
				t.Errorf("byte %d corrupted: got %v, want ErrDamaged", test.offset, err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if last, err := log.LastIndex(); last != test.want || err != nil {
			t.Errorf("byte %d corrupted: the last entry is %d, want %d", test.offset, last, test.want)
		}
		if err := log.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func FuzzDecode(f *testing.F) {
	content, err := encode(nil, &raft.Log{Index: 3, Term: 2, Extensions: []byte("e"), Data: []byte("data")}, 2)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(content)
	f.Fuzz(func(t *testing.T, content []byte) {
		scan(content, 3)
		wasDurable(content, 3)
		read, ok := decode(content)
		if !ok {
			return
		}
		encoded, err := encode(nil, &read.entry, read.durableIndex)
		if err != nil || string(encoded) != string(content[:read.bytes]) {
			t.Errorf("%q re-encodes as %q, %v", content, encoded, err)
		}
	})
}

func BenchmarkStoreLogs(b *testing.B) {
	for _, entries := range []int{1, 16} {
		b.Run(fmt.Sprintf("entries=%d", entries), func(b *testing.B) {
			log, err := Open(b.TempDir())
			if err != nil {
				b.Fatal(err)
			}
			defer log.Close()
			batch := make([]*raft.Log, entries)
			data := make([]byte, 3000)
			index := uint64(0)
			for b.Loop() {
				for i := range batch {
					index++
					batch[i] = &raft.Log{Index: index, Data: data}
				}
				if err := log.StoreLogs(batch); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
