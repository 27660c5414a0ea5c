package storecheck

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/series"
	"github.com/weir-ml/weir/internal/series/usage"
	"github.com/weir-ml/weir/model"
)

// states is a Cluster that moves to its next state at each call, until the last.
type states []*weirv1.ClusterState

func (s *states) State(context.Context) (*weirv1.ClusterState, error) {
	current := (*s)[0]
	*s = (*s)[min(1, len(*s)-1):]
	return current, nil
}

func (*states) ScanArchive(context.Context, *weirv1.RunArchive, func(*weirv1.RunBatch) error) error {
	return nil
}

func problemsOf(t *testing.T, store blob.Store, cluster ...*weirv1.ClusterState) (text string) {
	result, err := (&Check{Store: store, Cluster: new(states(cluster))}).Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range result.Problems {
		text += fmt.Sprintln(p.Owner, p.State, p.Key)
	}
	return text
}

func TestEachPartOfAFileIsCheckedAndRepaired(t *testing.T) {
	dir, content := t.TempDir(), make([]byte, cas.ChunkBytes+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	store, err := blob.Open(t.Context(), blob.DirectoryURL(dir))
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	objects, digest := cas.New(store), cas.Digest(content)
	value := fmt.Sprintf(`{"$file": "a", "bytes": %d, "object": %q}`, len(content), digest)
	state := &weirv1.ClusterState{Versions: []*weirv1.NamedVersion{{Kind: "dataset", Name: "a", Version: 1, Value: value}}}
	upload := func() {
		if unusable, err := objects.Unusable(t.Context(), []string{digest}); len(unusable) != 1 {
			t.Fatalf("a client would skip the upload (%v)", err)
		}
		_, err := objects.Put(t.Context(), content)
		if got := problemsOf(t, store, state); err != nil || got != "" {
			t.Fatalf("after an upload: %s (%v)", got, err)
		}
	}
	upload()
	for _, key := range []string{cas.Prefix + digest, cas.Prefix + cas.Digest(content[:cas.ChunkBytes])} {
		path := filepath.Join(dir, key)
		for _, c := range []struct {
			want   string
			damage func() error
		}{
			{missing, func() error { return os.Remove(path) }},
			{damaged, func() error { return os.Truncate(path, 50) }},
			{damaged, func() error {
				return errors.Join(os.Remove(path), os.WriteFile(path, []byte("{\"bytes\":1}\nx"), 0o600))
			}}, // no checksum
		} {
			err := c.damage()
			if got, want := problemsOf(t, store, state), fmt.Sprintln("dataset a@1", c.want, key); got != want {
				t.Errorf("got %q, want %q (%v)", got, want, err)
			}
			upload()
		}
	}
}

func TestCheckpointThatIsDroppedMeanwhileIsNoProblem(t *testing.T) {
	store, _ := blob.Open(t.Context(), "mem://")
	withCheckpoint := func(manifest string) *weirv1.ClusterState {
		return &weirv1.ClusterState{Runs: []*weirv1.Run{{Id: "R", Number: 1}}, Checkpoints: []*weirv1.Checkpoint{{Training: "R/train", Manifest: manifest}}}
	}
	if got := problemsOf(t, store, withCheckpoint("a")); got != "run 1 missing a\n" {
		t.Errorf("a lost checkpoint: %q", got)
	}
	if got := problemsOf(t, store, withCheckpoint("a"), withCheckpoint("b")); got != "" {
		t.Errorf("dropped checkpoints: %q", got)
	}
}

// A power cut leaves a file that was not synced with its name and checksum, but without its content.
func TestPowerCutDamagesOnlyWhatIsNotNeeded(t *testing.T) {
	dir := t.TempDir()
	store, err := blob.Open(t.Context(), blob.DirectoryURL(dir))
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	const durable = "checkpoints/run/train/000000000010-1.json"
	err = series.PutProfile(t.Context(), store, "run", "train", []byte("{}"))
	for _, key := range []string{
		durable, usage.TaskPrefix + "run/train/1/worker/0/1", "traffic/000000000001/2", "points/run/train.ledger/0.json",
		model.TrainingsOf(1) + "/train/scores/0", "checkpoints/run/train/journal/0/1", "checkpoints/run/train/parts/1-1/receipt",
		"checkpoints/run/train/output.json", "checkpoints/run/train/1/command/1.address", "checkpoints/run/train/1/command/1.address.0",
	} {
		err = errors.Join(err, store.Put(t.Context(), key, []byte("{}")))
	}
	err = errors.Join(err, blob.Walk(t.Context(), store, "", func(o blob.Object) error { return os.Truncate(filepath.Join(dir, o.Key), 1) }))
	if err != nil {
		t.Fatal(err)
	}
	if got := problemsOf(t, store, &weirv1.ClusterState{}); strings.Count(got, "\n") != 1 || !strings.Contains(got, durable) {
		t.Errorf("got these problems, want only %s:\n%s", durable, got)
	}
}
