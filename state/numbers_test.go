package state_test

import (
	"errors"
	"fmt"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/rules"
)

func reserveNumbers(runs, versions uint64) *weirv1.Entry {
	r := &weirv1.ReserveNumbers{Timeline: "a-1-x", RunLimit: runs, VersionLimit: versions}
	return &weirv1.Entry{Command: &weirv1.Entry_ReserveNumbers{ReserveNumbers: r}}
}

func TestOnlyReservedNumbersAreAssigned(t *testing.T) {
	version := func(n int) *weirv1.Entry {
		v := &weirv1.NamedVersion{Kind: access.KindData, Name: "d", Value: "v", Digest: fmt.Sprint(n)}
		return &weirv1.Entry{Command: &weirv1.Entry_AddVersion{AddVersion: v}}
	}
	l := newLog()
	l.mustApply(t, reserveNumbers(1, 1))
	l.mustApply(t, submit("A", commandStep("a")))
	l.mustApply(t, version(1))
	unreserved := []*weirv1.Entry{submit("B", commandStep("a")), version(2)}
	for _, entry := range unreserved {
		if err := l.apply(entry).Err; !errors.Is(err, rules.ErrStale) {
			t.Errorf("%v: %v", entry, err)
		}
	}
	l.mustApply(t, reserveNumbers(2, 2))
	for _, entry := range unreserved {
		l.mustApply(t, entry)
	}
}

func TestArrayTasksWaitForRunNumbers(t *testing.T) {
	c := newSlurmCluster(t)
	c.commit(reserveNumbers(2, 1))
	c.sbatch("--array=0-2")
	if last := c.LastRunNumber(); last != 2 {
		t.Fatalf("the last run number is %d, want 2", last)
	}
	c.commit(reserveNumbers(10, 1))
	c.start()
	c.want("1_0 RUNNING, 1_1 RUNNING, 1_2 RUNNING")
}

func TestFormat5ReservesNothing(t *testing.T) {
	l := newLog()
	l.format = 5
	if err := l.apply(reserveNumbers(1, 1)).Err; err == nil || l.LogArchive() != nil {
		t.Errorf("format 5 accepts a reservation: %v", err)
	}
}
