// Package divergence finds coordinators whose states differ although they have applied the log up to the same index (K11).
//
// The leader's Watch commits a HashState entry. The Replica on each coordinator then hashes its state, compares the digest with
// those of its peers, and bars its own coordinator from serving if a majority has another. No replica accepts a verdict
// from the leader, which may be the one that differs.
package divergence

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/coordinator/internal/core/consensus"
)

// verdict is the result of one comparison. It omits the members that have no comparable digest.
type verdict struct {
	// majority is empty unless more than half of all voters have the same digest.
	majority []string
	// differing lists the members that differ from the majority or, without one, from any other member.
	differing []string
}

// sample is one member's digest. Only digests of the same version are comparable, because the encoding of the state may
// change with the binary.
type sample struct {
	id, version, digest string
	isVoter             bool
}

func (s sample) matches(other sample) bool {
	return s.version == other.version && s.digest == other.digest
}

func (s sample) contradicts(other sample) bool {
	return s.version == other.version && s.digest != other.digest
}

// judge compares the digests at an index. reports has all members, including those that did not respond.
func judge(index uint64, reports []consensus.Report) (v verdict) {
	var samples []sample
	voters := 0
	for _, r := range reports {
		if r.Member.GetVoter() {
			voters++
		}
		for _, digest := range r.Status.GetDigests() {
			if digest.Index == index {
				samples = append(samples, sample{r.Status.Id, r.Status.Version, string(digest.Sha256), r.Member.GetVoter()})
			}
		}
	}
	for _, candidate := range samples {
		votes := idsOf(samples, func(s sample) bool { return s.isVoter && s.matches(candidate) })
		if len(votes) > voters/2 {
			return verdict{majority: idsOf(samples, candidate.matches), differing: idsOf(samples, candidate.contradicts)}
		}
	}
	return verdict{differing: idsOf(samples, func(s sample) bool { return slices.ContainsFunc(samples, s.contradicts) })}
}

func idsOf(samples []sample, include func(sample) bool) (ids []string) {
	for _, s := range samples {
		if include(s) {
			ids = append(ids, s.id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Problem describes a coordinator whose state differed from the majority's at an index, and the remedy.
func Problem(id string, index uint64) string {
	return fmt.Sprintf("the state of coordinator %s differs from that of the majority (found at log entry %d), so it does not serve; "+
		"stop it, keep its data directory, run 'weir coordinator remove %s', and join it again with an empty directory", id, index, id)
}

func splitProblem(ids []string) string {
	return fmt.Sprintf("the states of coordinators %s differ, and none has a majority, so garbage collection is paused; start all coordinators, "+
		"and if this alarm stays, stop them and run 'weir admin restore --dir DIR' on the one whose state you keep", strings.Join(ids, ", "))
}
