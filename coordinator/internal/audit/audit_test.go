package audit_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/audit"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/test/edit"
)

// cluster holds the store and the audit mark that successive leaders share.
type cluster struct {
	store blob.Store
	end   *weirv1.AuditMark
}

func newCluster(t *testing.T) *cluster {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	return &cluster{store: store}
}

func (c *cluster) newLog() *audit.Log {
	mark := func(_ context.Context, end *weirv1.AuditMark) error { c.end = end; return nil }
	return audit.New(c.store, c.end, mark, slog.New(slog.DiscardHandler))
}

func addRecords(log *audit.Log, subjects ...string) {
	for _, subject := range subjects {
		log.Add(&weirv1.AuditRecord{Time: timestamppb.New(time.Unix(1e9, 0)), Person: "anna", Action: "CancelRun", Subject: subject})
	}
}

func read(t *testing.T, log *audit.Log) (subjects []string, corruption string) {
	t.Helper()
	corruption, err := log.Read(t.Context(), func(r *weirv1.AuditRecord) bool { subjects = append(subjects, r.Subject); return true })
	if err != nil {
		t.Fatal(err)
	}
	return subjects, corruption
}

func TestLogSurvivesLeaderChanges(t *testing.T) {
	c := newCluster(t)
	first, second := c.newLog(), c.newLog()
	addRecords(first, "a", "b")
	if err := first.Write(t.Context()); err != nil {
		t.Fatal(err)
	}
	addRecords(second, "c") // unaware of the first leader's batch
	if err := second.Write(t.Context()); err != nil {
		t.Fatal(err)
	}
	addRecords(first, "d") // deposed, with a record left to write
	if err := first.Write(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.end = nil // the marks were lost
	if got, corruption := read(t, c.newLog()); !slices.Equal(got, []string{"d", "c", "b", "a"}) || corruption != "" {
		t.Errorf("read %v, damage %q", got, corruption)
	}
}

// lossyStore loses the response to its first write.
type lossyStore struct {
	blob.Store
	dropped bool
}

func (d *lossyStore) Create(ctx context.Context, key string, content []byte) (bool, error) {
	created, err := d.Store.Create(ctx, key, content)
	if !d.dropped {
		d.dropped = true
		return false, context.DeadlineExceeded
	}
	return created, err
}

func TestRetriedWriteDoesNotDuplicateRecords(t *testing.T) {
	c := newCluster(t)
	c.store = &lossyStore{Store: c.store}
	log := c.newLog()
	addRecords(log, "a")
	if err := log.Write(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	addRecords(log, "b")
	if err := log.Write(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, corruption := read(t, log); !slices.Equal(got, []string{"b", "a"}) || corruption != "" {
		t.Errorf("read %v, damage %q", got, corruption)
	}
}

func TestTamperingIsDetected(t *testing.T) {
	for name, test := range map[string]struct {
		tamper func(ctx context.Context, store blob.Store, keys []string) error
		want   string
	}{
		"intact": {func(context.Context, blob.Store, []string) error { return nil }, ""},
		"modified record": {func(ctx context.Context, store blob.Store, keys []string) error {
			content, err := store.Get(ctx, keys[1], 1<<20)
			return errors.Join(err, store.Put(ctx, keys[1], edit.First(content, "run 1", "run 9")))
		}, "record 2 was modified"},
		"middle batch deleted": {func(ctx context.Context, store blob.Store, keys []string) error { return store.Delete(ctx, keys[1]) }, "before number 3 are missing"},
		"last batch deleted":   {func(ctx context.Context, store blob.Store, keys []string) error { return store.Delete(ctx, keys[3]) }, "before number 5 are missing"},
		"first batch deleted":  {func(ctx context.Context, store blob.Store, keys []string) error { return store.Delete(ctx, keys[0]) }, "before number 2 are missing"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			log := c.newLog()
			for i := range 4 {
				addRecords(log, fmt.Sprint("run ", i))
				if err := log.Write(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			listed, err := c.store.List(t.Context(), "audit/")
			if err != nil || len(listed) != 4 {
				t.Fatalf("%d objects, %v", len(listed), err)
			}
			var keys []string
			for _, object := range listed {
				keys = append(keys, object.Key)
			}
			if err := test.tamper(t.Context(), c.store, keys); err != nil {
				t.Fatal(err)
			}
			if _, corruption := read(t, c.newLog()); (corruption == "") != (test.want == "") || !strings.Contains(corruption, test.want) {
				t.Errorf("got damage %q", corruption)
			}
		})
	}
}

func TestRecordsAreStoredWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		log := c.newLog()
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { log.Run(ctx); close(done) }()
		addRecords(log, "a")
		time.Sleep(time.Second)
		synctest.Wait()
		if c.end.GetRecord() != 1 {
			t.Errorf("after one second the log ends at %v, want record 1", c.end)
		}
		addRecords(log, "b")
		cancel()
		<-done
		if c.end.GetRecord() != 2 {
			t.Errorf("after shutdown the log ends at %v, want record 2", c.end)
		}
	})
}

func TestFind(t *testing.T) {
	log := newCluster(t).newLog()
	day := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for i, user := range []string{"anna", "bob", "anna", "eve"} {
		record := &weirv1.AuditRecord{Time: timestamppb.New(day.AddDate(0, 0, i)), Person: user, Team: "vision"}
		if user == "eve" {
			record.Problem = "refused"
		}
		log.Add(record)
	}
	all := func(*weirv1.AuditRecord) bool { return true }
	for name, test := range map[string]struct {
		query audit.Query
		want  []uint64
	}{
		"everything":     {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{}, Visible: all}, []uint64{4, 3, 2, 1}},
		"two":            {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{Limit: 2}, Visible: all}, []uint64{4, 3}},
		"the next page":  {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{Limit: 2, Before: 3}, Visible: all}, []uint64{2, 1}},
		"one user":       {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{Person: "anna"}, Visible: all}, []uint64{3, 1}},
		"refused":        {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{Refused: true}, Visible: all}, []uint64{4}},
		"since a day":    {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{Since: timestamppb.New(day.AddDate(0, 0, 2))}, Visible: all}, []uint64{4, 3}},
		"until a day":    {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{Until: timestamppb.New(day.AddDate(0, 0, 1))}, Visible: all}, []uint64{1}},
		"of other teams": {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{}, Visible: func(*weirv1.AuditRecord) bool { return false }}, nil},
	} {
		response, err := log.Find(t.Context(), test.query)
		var got []uint64
		for _, record := range response.GetRecords() {
			got = append(got, record.Number)
		}
		if err != nil || !slices.Equal(got, test.want) || response.Damage != "" {
			t.Errorf("%s: %v, %v, %q", name, got, err, response.Damage)
		}
	}
}
