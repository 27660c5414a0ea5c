package audit_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/audit"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/state"
)

// sharedState is a state machine that successive leaders share.
type sharedState struct {
	store   blob.Store
	mu      sync.Mutex
	machine *state.Machine
}

// leader has its own connections to the store and to the log, which hang or fail when they are cut.
type leader struct {
	blob.Store
	*audit.Log
	noStore, noLog atomic.Bool
}

func (l *leader) Create(ctx context.Context, key string, content []byte) (bool, error) {
	if l.noStore.Load() {
		<-ctx.Done()
		return false, ctx.Err()
	}
	return l.Store.Create(ctx, key, content)
}

func (r *sharedState) elect(t *testing.T) *leader {
	l := &leader{Store: r.store}
	commit := func(entry *weirv1.Entry) error {
		if l.noLog.Load() {
			return context.Canceled
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		entry.Format = state.Format
		return r.machine.Apply(r.machine.Index()+1, entry).Err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	l.Log = audit.New(l, r.machine.Directory().AuditMark(), func(_ context.Context, end *weirv1.AuditMark) error {
		change := &weirv1.AccessChange{Change: &weirv1.AccessChange_Audited{Audited: end}}
		return commit(&weirv1.Entry{Command: &weirv1.Entry_ChangeAccess{ChangeAccess: change}})
	}, slog.New(slog.DiscardHandler))
	l.Replicate(r.machine.AuditBacklog(), func(_ context.Context, update *weirv1.AuditBacklog) error {
		return commit(&weirv1.Entry{Command: &weirv1.Entry_AuditBacklog{AuditBacklog: update}})
	})
	var running sync.WaitGroup
	running.Go(func() { l.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return l
}

func TestBacklogIsStoredOnce(t *testing.T) {
	for name, test := range map[string]struct{ before, after bool }{ // whether the deposed leader writes
		"the leader died":                      {},
		"the deposed leader writes first":      {before: true},
		"the deposed leader writes afterwards": {after: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &sharedState{store: newCluster(t).store, machine: state.New()}
				old := r.elect(t)
				old.noStore.Store(true)
				addRecords(old.Log, "a", "b")
				time.Sleep(time.Second)
				synctest.Wait()
				old.noLog.Store(true)
				old.noStore.Store(!test.before)
				time.Sleep(time.Minute)
				next := r.elect(t)
				addRecords(next.Log, "c")
				time.Sleep(time.Minute)
				old.noStore.Store(!test.before && !test.after)
				time.Sleep(time.Minute)
				if got, corruption := read(t, r.elect(t).Log); !slices.Equal(got, []string{"c", "b", "a"}) || corruption != "" {
					t.Errorf("read %v, damage %q", got, corruption)
				}
				r.mu.Lock()
				defer r.mu.Unlock()
				if remaining := r.machine.AuditBacklog().GetRecords(); len(remaining) > 0 {
					t.Errorf("the state still has %v", remaining)
				}
			})
		})
	}
}

func TestBacklogOverflowShowsAsAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &sharedState{store: newCluster(t).store, machine: state.New()}
		old := r.elect(t)
		old.noStore.Store(true)
		for i := range 10_005 {
			addRecords(old.Log, fmt.Sprint(i))
		}
		time.Sleep(2 * time.Second)
		old.noLog.Store(true)
		var newest []*weirv1.AuditRecord
		_, err := r.elect(t).Read(t.Context(), func(r *weirv1.AuditRecord) bool { newest = append(newest, r); return len(newest) < 2 })
		if err != nil || len(newest) != 2 || !strings.Contains(newest[0].Problem, "up to 5 records are missing") || newest[1].Subject != "9999" {
			t.Errorf("the log ends with %v, %v", newest, err)
		}
	})
}
