package workflows

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

func TestProfileOfStoredTable(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	var table strings.Builder
	table.WriteString("age,city,bought\n")
	for i := range 200 {
		fmt.Fprintf(&table, "%d,%s,%d\n", 20+i%40, []string{"Rome", "Oslo", "rome"}[i%3], i%2)
	}
	ref, err := cas.New(store).Put(t.Context(), []byte(table.String()))
	if err != nil {
		t.Fatal(err)
	}
	profile, err := readProfile(t.Context(), store, cas.File{Name: "people.csv", Digest: ref.Digest, Bytes: ref.Bytes})
	if err != nil {
		t.Fatal(err)
	}
	d := describeProfile(profile)
	if d.Summary != "200 records with 3 columns; 1 column needs attention." || d.Share != 1 {
		t.Errorf("%s, read %v", d.Summary, d.Share)
	}
	if age := d.Columns[0]; age.GetMin() != 20 || age.GetHistogram() == nil || len(age.Remarks) > 0 {
		t.Errorf("age: %v", age)
	}
	if city := d.Columns[1]; len(city.Remarks) != 1 || city.Histogram != nil || len(city.Frequent) != 3 {
		t.Errorf("city: %v", city)
	}
}

func TestRoundedUpKeepsTwoDigits(t *testing.T) {
	if got := roundedUp(20_412_345); got != 21_000_000 {
		t.Error(got)
	}
}

// Profiling takes longer than the first call's timeout.
func TestRetryJoinsInspectionInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		i, reads := newInspector(), 0
		go i.run(ctx, func(context.Context, *inspection) (*tableProfile, error) {
			reads++
			time.Sleep(5 * time.Second)
			return &tableProfile{Share: 1}, nil
		})
		shortCtx, end := context.WithTimeout(ctx, 2*time.Second)
		defer end()
		if _, err := i.profile(shortCtx, "a", cas.File{}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the first call: %v", err)
		}
		if profile, err := i.profile(ctx, "a", cas.File{}); err != nil || profile.Share != 1 || reads != 1 {
			t.Errorf("the second call: %v after %d reads", err, reads)
		}
		if len(i.byKey) > 0 {
			t.Errorf("left over: %v", i.byKey)
		}
	})
}

func TestProfileDoesNotReadTextAsNumbers(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	ref, err := cas.New(store).Put(t.Context(), []byte("message,topic\n\"1,234.50\",a\n\"2,000.00\",b\n"))
	if err != nil {
		t.Fatal(err)
	}
	for column, notes := range map[string]int{"topic": 1, "message": 0} {
		profile, err := readProfile(t.Context(), store, cas.File{Name: "a.csv", Digest: ref.Digest, Bytes: ref.Bytes}, column)
		if err != nil || len(profile.Notes) != notes {
			t.Errorf("with the text column %s: %+v, %v", column, profile, err)
		}
	}
}
