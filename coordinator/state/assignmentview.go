package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// sharedAssignment is the assignment of a step as its tasks receive it. It is immutable, so all task streams share it.
type sharedAssignment struct {
	// source is the assignment in the state. An entry replaces an assignment and never modifies it.
	source *weirv1.Assignment
	// message is a copy of source in which each member names its node, unless it is no longer a task of the step.
	message *weirv1.Assignment
	members map[string]*weirv1.Member // by task id
}

func newSharedAssignment(step *weirv1.Step) *sharedAssignment {
	s := &sharedAssignment{source: step.Assignment, message: proto.CloneOf(step.Assignment), members: make(map[string]*weirv1.Member, len(step.Tasks))}
	for _, member := range slices.Concat(s.message.Workers, s.message.Servers) {
		s.members[member.TaskId] = member
	}
	for _, task := range step.Tasks {
		if member := s.members[task.Id]; member != nil {
			member.Node = task.Node
		}
	}
	return s
}

// shareAssignments updates o.assignments. It keeps those that have not changed.
func (o *owner) shareAssignments() {
	old := o.assignments
	o.assignments = nil
	for _, step := range o.run.GetSteps() {
		if step.Assignment == nil || !isActive(step) {
			continue
		}
		shared := old[step.Name]
		if shared == nil || shared.source != step.Assignment {
			shared = newSharedAssignment(step)
		}
		if o.assignments == nil {
			o.assignments = make(map[string]*sharedAssignment)
		}
		o.assignments[step.Name] = shared
	}
}

// assignmentOf returns the shared assignment of a task's step, or nil if the task is not a member of it.
func (m *Machine) assignmentOf(o taskRef) *weirv1.Assignment {
	if shared := m.currentIndex().runs[o.run.Id].assignments[o.step.Name]; shared != nil && shared.members[o.task.Id] != nil {
		return shared.message
	}
	return nil
}
