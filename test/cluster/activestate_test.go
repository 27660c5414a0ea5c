package cluster_test

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/serve/feedback"
	"github.com/weir-ml/weir/serve/traffic"
	"github.com/weir-ml/weir/test/internal/activestate"
)

// agingStore makes its objects look older than the retention period on request, apart from those being uploaded.
type agingStore struct {
	blob.Store
	isAged atomic.Bool
}

func (s *agingStore) List(ctx context.Context, prefix string) ([]blob.Object, error) {
	objects, err := s.Store.List(ctx, prefix)
	for i, o := range objects {
		if s.isAged.Load() && time.Since(o.Modified) > time.Second {
			objects[i].Modified = o.Modified.AddDate(0, -2, 0)
		}
	}
	return objects, err
}

var parquetMu sync.Mutex

// useParquet reserves the Parquet library for a test. Its pools hold channels, which cannot be shared between bubbles.
func useParquet(t *testing.T) {
	parquetMu.Lock()
	t.Cleanup(parquetMu.Unlock)
	runtime.GC() // Two collections empty a pool.
	runtime.GC()
}

// journalRequest writes a request of one record, and its click, to the label journal of a gateway, and uploads that.
func (c *cluster) journalRequest(d *weirv1.Deployment, id string, isClicked bool) {
	dir, route := c.t.TempDir(), &weirv1.Route{Name: d.Name, LabelLog: traffic.LabelLogID(d.Name, d.CreatedAt.AsTime()), Labels: d.Settings.Labels}
	journal := orFatal(feedback.Open(dir, c.logger))(c.t)
	ctx, stop := context.WithCancel(c.t.Context())
	go func() {
		defer stop()
		records := &weirv1.LoggedRecords{Id: new(feedback.HashID(id)), Columns: []*weirv1.LoggedColumn{{Name: "ad", Storage: "text", Values: [][]byte{[]byte(id)}}}}
		content, _ := proto.Marshal(records) // It has no invalid string.
		journal.RecordRequest(route, content)
		if isClicked {
			journal.Handle(ctx, route, fmt.Appendf(nil, `{"id": %q, "values": {"click": 1}}`, id))
		}
	}()
	orFatal(0, journal.Run(ctx))(c.t)
	orFatal(0, (&feedback.LabelUploader{Dir: dir, Store: c.blobs, Node: "gateway"}).Upload(c.t.Context()))(c.t)
}

// Every kind of active state has the same outcome under each condition. test/e2e runs the rows beside the latest release.
func TestActiveState(t *testing.T) {
	t.Parallel()
	// A condition is called twice: once the work has started, and after it has advanced.
	type condition func(d *restoreCluster, store *agingStore) (afterAdvance func())
	conditions := map[string]condition{
		"restore from the store": func(d *restoreCluster, _ *agingStore) func() {
			return func() {
				time.Sleep(2 * time.Second) // The log is archived every second.
				d.destroy()
				d.restore(nil)
			}
		},
		"restore from an older backup": func(d *restoreCluster, _ *agingStore) func() {
			file := d.backUp()
			return func() { d.destroy(); d.restore(file) }
		},
		"garbage collection": func(d *restoreCluster, store *agingStore) func() {
			prune := func() {
				store.isAged.Store(true)
				defer store.isAged.Store(false)
				var checks sync.WaitGroup
				checks.Go(func() { checkStore(d.t, d.admin.Control()) })
				defer func() { checks.Wait(); checkStore(d.t, d.admin.Control()) }()
				orFatal(d.admin.Control().PruneStore(d.t.Context(), &weirv1.PruneStoreRequest{}))(d.t)
				if len(orFatal(store.List(d.t.Context(), "check/"))(d.t)) > 0 {
					d.t.Error("the pass has deleted no garbage")
				}
			}
			prune()
			return prune
		},
	}
	for _, row := range activestate.Rows {
		t.Run(row.Name, func(t *testing.T) {
			t.Parallel()
			var want string
			t.Run("member", func(t *testing.T) { want = runRow(t, row, nil) })
			for name, condition := range conditions {
				t.Run(name, func(t *testing.T) {
					if name != "restore from the store" {
						budget.FullOnly(t)
					}
					if got := runRow(t, row, condition); got != want {
						t.Errorf("the outcome is %s, and otherwise %s", got, want)
					}
				})
			}
		})
	}
}

// runRow runs a row as a member of a team, and returns its outcome. Without a condition, it compares the member's views
// with an admin's.
func runRow(t *testing.T, row activestate.Row, condition func(*restoreCluster, *agingStore) func()) (outcome string) {
	if row.Name == "labels" {
		useParquet(t)
	}
	synctest.Test(t, func(t *testing.T) {
		store := new(agingStore)
		d := newRestoreCluster(t, 1, func(inner blob.Store) blob.Store { store.Store = inner; return store })
		orFatal(0, store.Put(t.Context(), "check/garbage", nil))(t)
		d.startNode("n1", func(cfg *agent.Config) {
			if row.Name == "gang" { // The agent looks for a free port at its real address.
				cfg.Host = "127.0.0.1"
			}
		})
		d.awaitSchedulable(d.admin, 1)
		d.network.SetLatency(5 * time.Millisecond) // Otherwise training takes no time.
		w := &activestate.World{
			T: t, API: d.clientWithRole("ann", weirv1.Right_RIGHT_OPERATOR).Control(), Admin: d.admin.Control(), Output: "output",
			Webhook: "http://localhost:1/", Listen: func() { (&receiver{c: d.cluster, address: "localhost:1"}).listen(nil) }, Serve: d.journalRequest,
		}
		orFatal(0, row.Start(w))(t)
		afterAdvance := func() {}
		if condition != nil {
			afterAdvance = condition(d, store)
		}
		if row.Advance != nil {
			row.Advance(w)
		}
		afterAdvance()
		outcome = row.Finish(w)
		if !strings.HasPrefix(outcome, row.Want) {
			t.Fatalf("the outcome is %s, want %s", outcome, row.Want)
		}
		if condition == nil {
			time.Sleep(10 * time.Second) // The processes exit, and the runs are archived.
			d.network.SetLatency(0)
			admin, member := w.Views(w.Admin), w.Views(w.API)
			for name, want := range admin {
				if member[name] != want {
					t.Errorf("%s: a member gets\n%s\nand an admin\n%s", name, member[name], want)
				}
			}
		}
	})
	return outcome
}
