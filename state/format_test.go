package state_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/rules"
	"google.golang.org/protobuf/proto"
)

func TestEntryRaisesFormat(t *testing.T) {
	m := state.New()
	newest := rules.Rule(state.Format)
	if m.Format() != 1 || m.Has(newest) || !m.Has(1) {
		t.Fatalf("a new cluster starts with format %d, want 1", m.Format())
	}
	emptyEntry := func(format uint32) *weirv1.Entry {
		return &weirv1.Entry{Format: format, Command: &weirv1.Entry_Coordinators{Coordinators: &weirv1.Coordinators{}}}
	}
	for i, format := range []uint32{1, state.Format, 1} { // The last entry was proposed before the upgrade.
		if result := m.Apply(uint64(i+1), emptyEntry(format)); result.Err != nil {
			t.Fatal(result.Err)
		}
	}
	if m.Format() != state.Format || !m.Has(newest) {
		t.Errorf("format %d is in force after an entry of format %d", m.Format(), state.Format)
	}
}

// A binary that meets a newer format must neither guess its meaning nor reset its state.
func TestNewerFormatIsRejected(t *testing.T) {
	l := newLog()
	l.mustApply(t, nodeJoined("n1"))
	before, err := l.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	result := l.Apply(l.index+1, &weirv1.Entry{Format: state.Format + 1})
	if !errors.Is(result.Err, state.ErrNewer) || !strings.Contains(result.Err.Error(), "install") {
		t.Errorf("an entry of the next format: %v", result.Err)
	}
	if after, err := l.Snapshot(); err != nil || !bytes.Equal(after, before) {
		t.Errorf("the rejected entry changed the state, %v", err)
	}
	for name, test := range map[string]struct {
		format uint32
		newer  bool
	}{"next format": {state.Format + 1, true}, "no format": {0, false}} {
		content, err := proto.Marshal(&weirv1.ClusterState{Format: test.format, Index: 7})
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Restore(bytes.NewReader(content)); err == nil || errors.Is(err, state.ErrNewer) != test.newer {
			t.Errorf("snapshot with %s: %v", name, err)
		}
	}
	if after, err := l.Snapshot(); err != nil || !bytes.Equal(after, before) {
		t.Errorf("a rejected snapshot changed the state, %v", err)
	}
}
