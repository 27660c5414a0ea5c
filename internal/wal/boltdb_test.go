package wal

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// specialChars has every character that is special in a glob or a URL.
const specialChars = `a [b] \c #d 100% ?e *f é`

// diffTest applies the same operations to a Log and to raft-boltdb.
type diffTest struct {
	*testing.T
	rand      *rand.Rand
	directory string
	log       *Log
	bolt      *raftboltdb.BoltStore
	term      uint64
	snapshot  uint64 // index up to which entries were compacted
}

func (c *diffTest) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *diffTest) bounds(store raft.LogStore) (first, last uint64) {
	first, err := store.FirstIndex()
	c.must(err)
	last, err = store.LastIndex()
	c.must(err)
	return first, last
}

func (c *diffTest) open() {
	var err error
	c.log, err = open(c.directory, 4<<10, (&faultyDisk{remainingOps: -1}).create)
	c.must(err)
	c.must(c.log.Verify(c.snapshot))
	// Compaction removes whole segments, so entries that the snapshot covers may reappear. Raft ignores them.
	if first, _ := c.bounds(c.log); first != 0 && first <= c.snapshot {
		c.must(c.log.DeleteRange(first, c.snapshot))
	}
}

func (c *diffTest) batch() []*raft.Log {
	_, last := c.bounds(c.bolt)
	c.term++
	batch := make([]*raft.Log, 1+c.rand.IntN(5))
	for i := range batch {
		data := make([]byte, c.rand.IntN(600))
		for j := range data {
			data[j] = byte(c.rand.Uint32())
		}
		batch[i] = &raft.Log{
			Index: max(last, c.snapshot) + 1 + uint64(i), Term: c.term, Type: raft.LogType(c.rand.IntN(6)),
			AppendedAt: time.Unix(1, int64(c.term)), Extensions: data[:len(data)%3], Data: data,
		}
	}
	return batch
}

func (c *diffTest) deleteRange(first, last uint64) {
	c.must(errors.Join(c.log.DeleteRange(first, last), c.bolt.DeleteRange(first, last)))
}

// tearWrite simulates a power failure during an append: a random part of the write is lost, and the mark is not raised.
func (c *diffTest) tearWrite() {
	mark, err := os.ReadFile(c.directory + watermarkSuffix)
	c.must(err)
	batch := c.batch()
	c.must(c.log.StoreLogs(batch))
	s := c.log.segments[len(c.log.segments)-1]
	start, end := s.offset(batch[0].Index), s.end()
	from := start + c.rand.Int64N(end-start)
	if c.rand.IntN(2) == 0 {
		c.must(s.Truncate(from))
	} else {
		_, err = s.WriteAt(make([]byte, 1+c.rand.Int64N(end-from)), from)
		c.must(err)
	}
	c.must(errors.Join(c.log.Close(), os.WriteFile(c.directory+watermarkSuffix, mark, 0o600)))
	c.open()
	// The append was never acknowledged, so any prefix of it may survive.
	if _, last := c.bounds(c.log); last >= batch[0].Index {
		c.must(c.bolt.StoreLogs(batch[:last+1-batch[0].Index]))
	}
}

func (c *diffTest) step() {
	first, last := c.bounds(c.bolt)
	switch kind := c.rand.IntN(12); {
	case kind == 0 && last > 0: // compaction
		c.snapshot = first + c.rand.Uint64N(last-first+1)
		c.deleteRange(first, c.snapshot)
	case kind == 1 && last > 0: // conflict with a new leader
		c.deleteRange(last-c.rand.Uint64N(last-first+1), last)
	case kind == 2 && last > 0: // snapshot from the leader
		c.snapshot = first + c.rand.Uint64N(last-first+50)
		c.deleteRange(first, last)
	case kind == 3:
		c.must(c.log.Close())
		c.open()
	case kind == 4:
		c.tearWrite()
	default:
		batch := c.batch()
		c.must(errors.Join(c.log.StoreLogs(batch), c.bolt.StoreLogs(batch)))
	}
}

func TestLogAgreesWithBoltDB(t *testing.T) {
	for seed := range uint64(10) {
		root := t.TempDir()
		c := &diffTest{T: t, rand: rand.New(rand.NewPCG(seed, 1)), directory: filepath.Join(root, specialChars)}
		var err error
		c.bolt, err = raftboltdb.New(raftboltdb.Options{Path: filepath.Join(root, "bolt.db"), NoSync: true})
		c.must(err)
		c.open()
		for step := range 200 {
			c.step()
			if got, want := readEntries(t, c.log), readEntries(t, c.bolt); !slices.Equal(got, want) {
				t.Fatalf("seed %d, step %d: the log has %d entries, raft-boltdb %d\n%.40q\n%.40q", seed, step, len(got), len(want), got, want)
			}
			first, last := c.bounds(c.bolt)
			for _, outOfRange := range []uint64{max(first, 1) - 1, last + 1} {
				if err := c.log.GetLog(outOfRange, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
					t.Fatalf("seed %d, step %d: entry %d, outside %d to %d: %v", seed, step, outOfRange, first, last, err)
				}
			}
		}
		c.must(errors.Join(c.log.Close(), c.bolt.Close()))
	}
}
