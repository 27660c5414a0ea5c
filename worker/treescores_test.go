package worker

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/training/shard"
)

// Damaged scores would silently change the trees.
func TestStoredScoresAreVerified(t *testing.T) {
	ctx := t.Context()
	store, err := blob.Open(ctx, "mem://")
	if err != nil {
		t.Fatal(err)
	}
	s := newScoreStore(store, 7, &weirv1.Assignment{Training: "run/train"})
	if got, err := s.get(ctx, 4); got != nil || err != nil {
		t.Errorf("missing scores were read as %q, %v", got, err)
	}
	sum := sha256.Sum256([]byte("scores"))
	for content, want := range map[string]string{"scores" + string(sum[:]): "scores", "Scores" + string(sum[:]): "", "scores": "", "": ""} {
		if err := store.Put(ctx, "trainings/7/train/scores/4", []byte(content)); err != nil {
			t.Fatal(err)
		}
		if got, err := s.get(ctx, 4); string(got) != want || (err == nil) != (want != "") {
			t.Errorf("%q was read as %q, %v", content, got, err)
		}
	}
}

func TestRangesAreDividedWhereStoredScoresDiffer(t *testing.T) {
	for want, rounds := range map[string][]uint64{ // 0 means no scores
		"4-8:true ":                    {9, 9, 9, 9},
		"4-8:false ":                   {0, 0, 0, 0},
		"4-6:true 6-8:true ":           {9, 9, 5, 5},
		"4-6:true 6-7:false 7-8:true ": {9, 9, 0, 9},
	} {
		snapshots := make([][]byte, len(rounds))
		for i, n := range rounds {
			if n > 0 { // one row per replica
				snapshots[i], _ = binary.Append(nil, binary.LittleEndian, []uint64{n, uint64(i), 1, 0, 0})
			}
		}
		got := ""
		for _, s := range joinScores(shard.Subtree{Lo: 4, Hi: 8}, snapshots, 1) {
			got += fmt.Sprintf("%d-%d:%t ", s.Lo, s.Hi, s.scores != nil)
		}
		if got != want {
			t.Errorf("scores of the rounds %v yield %q, want %q", rounds, got, want)
		}
	}
}
