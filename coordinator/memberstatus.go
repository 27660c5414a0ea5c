package coordinator

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state"
)

// memberStatus returns what this coordinator reports to the other members. The Raft log must be open.
func (c *Coordinator) memberStatus() *weirv1.MemberStatus {
	status := &weirv1.MemberStatus{Id: c.cfg.ID, Version: c.cfg.Version, Clock: timestamppb.New(c.clock.Now()), LastIndex: c.node.Raft().LastIndex()}
	status.Digests, status.DivergedAt = c.replica.Digests(), c.node.DivergedAt()
	c.store.View(func(m *state.Machine) { status.Timeline = m.LogArchive().GetTimeline() })
	if err := c.node.DiskError(); err != nil {
		status.DiskProblem = err.Error()
	}
	return status
}
