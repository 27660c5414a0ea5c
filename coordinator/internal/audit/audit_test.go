package audit_test

import (
	"bytes"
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
)

// cluster keeps what leaders mark.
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

func (c *cluster) lead() *audit.Trail {
	mark := func(_ context.Context, end *weirv1.AuditMark) error { c.end = end; return nil }
	return audit.New(c.store, c.end, mark, slog.New(slog.DiscardHandler))
}

func did(trail *audit.Trail, what ...string) {
	for _, subject := range what {
		trail.Add(&weirv1.AuditRecord{Time: timestamppb.New(time.Unix(1e9, 0)), Person: "anna", Action: "CancelRun", Subject: subject})
	}
}

func read(t *testing.T, trail *audit.Trail) (subjects []string, damage string) {
	t.Helper()
	damage, err := trail.Read(t.Context(), func(r *weirv1.AuditRecord) bool { subjects = append(subjects, r.Subject); return true })
	if err != nil {
		t.Fatal(err)
	}
	return subjects, damage
}

func TestTheTrailOutlivesItsLeaders(t *testing.T) {
	c := newCluster(t)
	first, second := c.lead(), c.lead()
	did(first, "a", "b")
	if err := first.Write(t.Context()); err != nil {
		t.Fatal(err)
	}
	did(second, "c") // does not know what the first one has written
	if err := second.Write(t.Context()); err != nil {
		t.Fatal(err)
	}
	did(first, "d") // was replaced, and has something left
	if err := first.Write(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.end = nil // the marks were lost
	if got, damage := read(t, c.lead()); !slices.Equal(got, []string{"d", "c", "b", "a"}) || damage != "" {
		t.Errorf("read %v, damage %q", got, damage)
	}
}

// deaf loses the answer to the first write.
type deaf struct {
	blob.Store
	heard bool
}

func (d *deaf) Create(ctx context.Context, key string, content []byte) (bool, error) {
	created, err := d.Store.Create(ctx, key, content)
	if !d.heard {
		d.heard = true
		return false, context.DeadlineExceeded
	}
	return created, err
}

func TestARecordStandsThereOnce(t *testing.T) {
	c := newCluster(t)
	c.store = &deaf{Store: c.store}
	trail := c.lead()
	did(trail, "a")
	if err := trail.Write(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	did(trail, "b")
	if err := trail.Write(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, damage := read(t, trail); !slices.Equal(got, []string{"b", "a"}) || damage != "" {
		t.Errorf("read %v, damage %q", got, damage)
	}
}

func TestWhoeverChangesTheTrailIsFoundOut(t *testing.T) {
	for name, test := range map[string]struct {
		damage func(ctx context.Context, store blob.Store, keys []string) error
		want   string
	}{
		"nobody": {func(context.Context, blob.Store, []string) error { return nil }, ""},
		"a record": {func(ctx context.Context, store blob.Store, keys []string) error {
			content, err := store.Get(ctx, keys[1], 1<<20)
			return errors.Join(err, store.Put(ctx, keys[1], bytes.Replace(content, []byte("run 1"), []byte("run 9"), 1)))
		}, "record 2 was modified"},
		"an object":     {func(ctx context.Context, store blob.Store, keys []string) error { return store.Delete(ctx, keys[1]) }, "before number 3 are missing"},
		"the newest":    {func(ctx context.Context, store blob.Store, keys []string) error { return store.Delete(ctx, keys[3]) }, "before number 5 are missing"},
		"the beginning": {func(ctx context.Context, store blob.Store, keys []string) error { return store.Delete(ctx, keys[0]) }, "before number 2 are missing"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			trail := c.lead()
			for i := range 4 {
				did(trail, fmt.Sprint("run ", i))
				if err := trail.Write(t.Context()); err != nil {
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
			if err := test.damage(t.Context(), c.store, keys); err != nil {
				t.Fatal(err)
			}
			if _, damage := read(t, c.lead()); (damage == "") != (test.want == "") || !strings.Contains(damage, test.want) {
				t.Errorf("the trail says %q", damage)
			}
		})
	}
}

func TestNoMoreThanASecondIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		trail := c.lead()
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { trail.Run(ctx); close(ended) }()
		did(trail, "a")
		time.Sleep(time.Second)
		synctest.Wait()
		if c.end.GetRecord() != 1 {
			t.Errorf("after a second the trail ends at %v", c.end)
		}
		did(trail, "b")
		cancel()
		<-ended
		if c.end.GetRecord() != 2 {
			t.Errorf("a leader that ends has written up to %v", c.end)
		}
	})
}

func TestQuestions(t *testing.T) {
	trail := newCluster(t).lead()
	day := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for i, person := range []string{"anna", "bob", "anna", "eve"} {
		record := &weirv1.AuditRecord{Time: timestamppb.New(day.AddDate(0, 0, i)), Person: person, Team: "vision"}
		if person == "eve" {
			record.Problem = "refused"
		}
		trail.Add(record)
	}
	all := func(*weirv1.AuditRecord) bool { return true }
	for name, test := range map[string]struct {
		query audit.Query
		want  []uint64
	}{
		"everything":     {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{}, Sees: all}, []uint64{4, 3, 2, 1}},
		"two":            {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{Limit: 2}, Sees: all}, []uint64{4, 3}},
		"the next page":  {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{Limit: 2, Before: 3}, Sees: all}, []uint64{2, 1}},
		"one person":     {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{Person: "anna"}, Sees: all}, []uint64{3, 1}},
		"refused":        {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{Refused: true}, Sees: all}, []uint64{4}},
		"since a day":    {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{Since: timestamppb.New(day.AddDate(0, 0, 2))}, Sees: all}, []uint64{4, 3}},
		"until a day":    {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{Until: timestamppb.New(day.AddDate(0, 0, 1))}, Sees: all}, []uint64{1}},
		"of other teams": {audit.Query{ReadAuditRequest: &weirv1.ReadAuditRequest{}, Sees: func(*weirv1.AuditRecord) bool { return false }}, nil},
	} {
		response, err := trail.Find(t.Context(), test.query)
		var got []uint64
		for _, record := range response.GetRecords() {
			got = append(got, record.Number)
		}
		if err != nil || !slices.Equal(got, test.want) || response.Damage != "" {
			t.Errorf("%s: %v, %v, %q", name, got, err, response.Damage)
		}
	}
}
