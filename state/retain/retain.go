// Package retain decides which checkpoints of a training job are kept, and finds the runs whose files another run needs.
package retain

import (
	"bytes"
	"math/bits"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"google.golang.org/protobuf/proto"
)

// ReusedRuns returns the numbers of the runs whose steps a run reuses or forks. CheckpointOwners does not suffice, because it
// cannot see a checkpoint inside a large output in the blob store.
func ReusedRuns(run *weirv1.Run) (numbers []uint64) {
	if run.Fork.GetCheckpoint() != nil {
		numbers = append(numbers, run.Fork.Number)
	}
	for _, step := range run.Steps {
		sources := []string{step.ReusedFrom}
		for _, cached := range step.Cached { // The step may still use one of these.
			sources = append(sources, cached.From)
		}
		for _, source := range sources {
			from, _, _ := strings.Cut(source, "/")
			if number, err := strconv.ParseUint(from, 10, 64); err == nil {
				numbers = append(numbers, number)
			}
		}
	}
	return numbers
}

// CheckpointOwners returns the ids of the runs whose checkpoints a message names in any of its fields.
func CheckpointOwners(message proto.Message) (ids []string) {
	text, _ := proto.MarshalOptions{Deterministic: true}.Marshal(message) // Everything in the state can be marshaled.
	for {
		_, rest, found := bytes.Cut(text, []byte("checkpoints/"))
		if !found {
			return ids
		}
		if id, _, found := bytes.Cut(rest, []byte("/")); found {
			ids = append(ids, string(id))
		}
		text = rest
	}
}

// SpacedVersions returns the versions of the older checkpoints that a stream retains. It groups the checkpoints by their
// distance from the newest, in powers of two, and selects the oldest of each group (SG7). checkpoints must be sorted by
// version and not empty.
func SpacedVersions(checkpoints []*weirv1.Checkpoint) map[uint64]bool {
	kept := make(map[uint64]bool)
	newest := checkpoints[len(checkpoints)-1].Version
	last := -1
	for _, c := range checkpoints {
		if class := bits.Len64(newest - c.Version); class != last {
			kept[c.Version], last = true, class
		}
	}
	return kept
}

// KeepCheckpoints returns the checkpoints of a training job to retain. keep is the number of newest checkpoints to
// retain. The base of the newest checkpoint and all later checkpoints are retained too, because the next checkpoint may
// share chunks with them. checkpoints must be sorted by version and not empty.
func KeepCheckpoints(checkpoints []*weirv1.Checkpoint, keep int) []*weirv1.Checkpoint {
	base := checkpoints[len(checkpoints)-1].Base
	first := max(0, len(checkpoints)-keep)
	for first > 0 && checkpoints[first-1].Version >= base {
		first--
	}
	return checkpoints[first:]
}

// Final returns the checkpoints that no other supersedes: the newest of each step, and its best. checkpoints are oldest first.
func Final(checkpoints []*weirv1.Checkpoint) (final []*weirv1.Checkpoint) {
	newest := make(map[string]*weirv1.Checkpoint)
	for _, c := range checkpoints {
		newest[c.Training] = c
	}
	for _, c := range checkpoints {
		if c.Best || c == newest[c.Training] {
			final = append(final, c)
		}
	}
	return final
}
