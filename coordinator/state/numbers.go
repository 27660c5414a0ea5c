package state

import (
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Run and version numbers are reserved in the blob store, in blocks, before the state machine assigns them. A restore
// continues above every reservation, so it cannot reuse a number however much of the log it has lost.

// The sizes of reserved blocks. They limit how many numbers a cluster can assign while the store is down, and how many
// a restore skips.
const (
	RunBlock     = 10_000
	VersionBlock = 1_000
)

// LogArchive returns the timeline and its reservation, or nil before the first timeline has started.
func (m *Machine) LogArchive() *weirv1.LogArchive { return proto.CloneOf(m.state.LogArchive) }

// Incarnation returns the number of restores that the cluster has been through, plus one.
func (m *Machine) Incarnation() uint32 { return m.state.Incarnation }

// HighestVersion returns the highest version number that any model, dataset or workflow has had.
func (m *Machine) HighestVersion() (highest uint64) {
	if archive := m.state.LogArchive; archive != nil {
		return archive.HighestVersion
	}
	for _, base := range m.state.Bases {
		highest = max(highest, base.LastVersion)
	}
	for _, version := range m.state.Models { // Models from before RuleNames have no base.
		highest = max(highest, version.Version)
	}
	return highest
}

// NeedsNumbers reports whether more than half of a reserved block is used.
func (m *Machine) NeedsNumbers() bool {
	archive := m.state.LogArchive
	return m.state.LastRunNumber+RunBlock/2 > archive.GetRunLimit() ||
		archive.GetHighestVersion()+VersionBlock/2 > archive.GetVersionLimit()
}

// reserveNumbers starts the first timeline, or extends the reservation of the current one.
func (c change) reserveNumbers(r *weirv1.ReserveNumbers) error {
	if r.GetTimeline() == "" {
		return fmt.Errorf("%w: a reservation needs a timeline", ErrInvalid)
	}
	if c.state.LogArchive == nil {
		c.state.LogArchive = &weirv1.LogArchive{Timeline: r.Timeline, HighestVersion: c.HighestVersion()}
	}
	archive := c.state.LogArchive
	if archive.Timeline != r.Timeline {
		return fmt.Errorf("%w: the cluster is on timeline %s, not %s", ErrStale, archive.Timeline, r.Timeline)
	}
	exhausted := c.runNumbersLeft() == 0
	c.state.LastRunNumber = max(c.state.LastRunNumber, r.RunFloor)
	archive.RunLimit, archive.VersionLimit = max(archive.RunLimit, r.RunLimit), max(archive.VersionLimit, r.VersionLimit)
	if exhausted { // Job arrays have been waiting for numbers for their tasks.
		for _, run := range c.state.Runs {
			if len(run.GetJob().GetArray().GetWaiting()) > 0 {
				c.markDirty(run)
			}
		}
	}
	return nil
}

// runNumbersLeft returns how many runs can still be submitted. There is no limit before the first reservation.
func (m *Machine) runNumbersLeft() int {
	limit := m.state.LogArchive.GetRunLimit()
	if limit == 0 {
		return math.MaxInt32
	}
	return int(min(limit-min(limit, m.state.LastRunNumber), math.MaxInt32))
}

// checkRunNumber returns an error if the next run number is not reserved.
func (m *Machine) checkRunNumber() error {
	if m.runNumbersLeft() == 0 {
		return errUnreserved("run")
	}
	return nil
}

// nextVersion returns the version number that follows last, if it is reserved.
func (c change) nextVersion(last uint64) (uint64, error) {
	archive := c.state.LogArchive
	next := max(last, archive.GetVersionFloor()) + 1
	if archive == nil {
		return next, nil
	}
	if archive.VersionLimit > 0 && next > archive.VersionLimit {
		return 0, errUnreserved("version")
	}
	archive.HighestVersion = max(archive.HighestVersion, next)
	return next, nil
}

func errUnreserved(kind string) error {
	return fmt.Errorf("%w: %s numbers: all that are reserved in the blob store are used; retry when the leader can write to the store",
		ErrStale, kind)
}
