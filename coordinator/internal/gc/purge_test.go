package gc

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
)

func TestOldBackupReportsWhatWasDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "mem://")
		purge := func(number uint64) {
			if err := Purge(t.Context(), c.store, &weirv1.RemovedRun{Id: runID(number), Number: number}); err != nil {
				t.Fatal(err)
			}
		}
		data := func(name, digest string) *weirv1.NamedVersion {
			return &weirv1.NamedVersion{Kind: "data", Name: name, Version: 1, Value: `{"$file":"a","bytes":1,"object":"` + digest + `"}`}
		}
		purge(2)
		time.Sleep(time.Hour)
		backupTime := time.Now()
		backup, err := proto.Marshal(&weirv1.ClusterState{
			Format: state.Format, Incarnation: 1, LastRunNumber: 5, Store: &weirv1.StoreState{Removed: []*weirv1.RemovedRun{{Id: runID(3), Number: 3}}},
			Versions: []*weirv1.NamedVersion{data("kept", c.put(1, 1)), data("collected", strings.Repeat("a", 64))},
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		for number := uint64(3); number <= 6; number++ {
			purge(number)
		}
		m := state.New()
		if err := m.Restore(bytes.NewReader(backup)); err != nil {
			t.Fatal(err)
		}
		problems, err := DeletedSince(t.Context(), c.store, m, backupTime)
		if err != nil || len(problems) != 2 || !strings.Contains(problems[0], "'weir run rm 4 5'") || !strings.Contains(problems[1], "collected@1") {
			t.Errorf("got %q, %v", problems, err)
		}
	})
}
