package shard

import (
	"errors"
	"slices"
	"testing"
)

// add adds one replica's contribution to the current step, after passing it to mutate.
func add(t *testing.T, p *Partition, replica int, mutate func(*Contribution)) error {
	t.Helper()
	c := Contribution{
		Name: Name{Subtree: Subtree{replica, replica + 1}, Records: 5, Loss: 0.25, Digest: 7, Source: "run/train/1/worker/0/1"},
		Step: p.current.Version, Gradient: p.Buffer(),
	}
	clear(c.Gradient)
	if mutate != nil {
		mutate(&c)
	}
	_, err := p.Add(c)
	return err
}

// Only replica 0 may request a checkpoint. Otherwise partitions could freeze different versions.
func TestOnlyReplica0RequestsCheckpoints(t *testing.T) {
	for requester := range 3 {
		p := newPartition(t, testConfig(t, 3, 8))
		for replica := range 3 {
			if err := add(t, p, replica, func(c *Contribution) { c.Freeze = replica == requester }); err != nil {
				t.Fatal(err)
			}
		}
		if u := p.Reduce(); u.Freeze != (requester == 0) {
			t.Errorf("replica %d requested a checkpoint: got Freeze %v", requester, u.Freeze)
		}
	}
}

func TestReduceSumsRecordsAndLoss(t *testing.T) {
	p := newPartition(t, testConfig(t, 4, 8))
	for replica := range 4 {
		want := []uint32{0, 1, 2, 3}[replica:]
		if missing := p.Missing(0); !slices.Equal(missing, want) {
			t.Errorf("replicas %v are missing, want %v", missing, want)
		}
		if missing := p.Missing(1); missing != nil {
			t.Errorf("replicas %v are missing in a step that has not begun", missing)
		}
		if err := add(t, p, replica, nil); err != nil {
			t.Fatal(err)
		}
	}
	if u := p.Reduce(); u.Records != 20 || u.Loss != 1 {
		t.Errorf("the step has %d records with the loss %v, want 20 and 1", u.Records, u.Loss)
	}
}

// A duplicate must match the original in digest, record count and loss.
func TestDuplicateContributionsAreCompared(t *testing.T) {
	for name, mutate := range map[string]func(*Contribution){
		"gradient":          func(c *Contribution) { c.Digest++ },
		"number of records": func(c *Contribution) { c.Records++ },
		"loss":              func(c *Contribution) { c.Loss++ },
	} {
		p := newPartition(t, testConfig(t, 2, 8))
		if err := errors.Join(add(t, p, 0, nil), add(t, p, 0, nil)); err != nil {
			t.Fatalf("identical duplicate: %v", err)
		}
		if err := add(t, p, 0, mutate); !errors.Is(err, ErrMismatch) {
			t.Errorf("duplicate with different %s: got %v, want ErrMismatch", name, err)
		}
	}
}

// A primary that has reduced a step can be demoted before it applies it, and be promoted again.
func TestDuplicateIsNotComparedWithAnAbandonedLaterStep(t *testing.T) {
	p := newPartition(t, testConfig(t, 4, 16))
	mustApply(t, p, reduceOne(t, p, 1))
	reduceOne(t, p, 2)
	p.Abandon()
	if _, err := push(p, 0, 0, 4, 1, 4); err != nil {
		t.Errorf("identical duplicate: %v", err)
	}
	if _, err := push(p, 0, 0, 4, 2, 4); !errors.Is(err, ErrMismatch) {
		t.Errorf("duplicate that equals the abandoned step: got %v, want ErrMismatch", err)
	}
}
