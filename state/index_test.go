package state_test

import (
	"bytes"
	"io"
	"testing"

	"github.com/weir-ml/weir/state"
)

// After any entry, the index equals one rebuilt from the state. A snapshot is unaffected by the entries applied before
// it is written.
func TestIndexAndSnapshotsStayConsistent(t *testing.T) {
	for seed := range uint64(4) {
		w := newWorkload(seed)
		w.format = uint32(1 + seed%state.Format)
		var frozen io.WriterTo
		var frozenDigest [32]byte
		for i := range 400 {
			entry := w.next()
			_ = w.apply(entry) // Rejected entries are part of the history.
			if err := w.CheckIndex(); err != nil {
				t.Fatalf("seed %d, after entry %d, %v: %v", seed, i, entry, err)
			}
			if i%20 != 0 {
				continue
			}
			if frozen != nil {
				var content bytes.Buffer
				written, err := frozen.WriteTo(&content)
				if err != nil || written != int64(content.Len()) {
					t.Fatalf("%d bytes of %d: %v", written, content.Len(), err)
				}
				restored := state.New()
				if err := restored.Restore(&content); err != nil {
					t.Fatal(err)
				}
				if digestOf(t, restored) != frozenDigest {
					t.Fatalf("seed %d: the snapshot has changed in the 20 entries before %d", seed, i)
				}
			}
			var err error
			if frozen, err = w.Freeze(); err != nil {
				t.Fatal(err)
			}
			frozenDigest = digestOf(t, w.Machine)
		}
	}
}
