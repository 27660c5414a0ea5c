package state

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
)

// StepSpec returns the spec of the first process of a step, whether or not it is running. Its secrets have no values.
// The step must have processes.
func StepSpec(run *weirv1.Run, step *weirv1.Step) *weirv1.TaskSpec {
	role := step.Groups[0].Role
	task := &weirv1.Task{Id: run.Id + "/" + step.Name, Role: role, Resources: new(weirv1.Resources)}
	spec := taskRef{run: run, step: step, task: task, id: TaskID{Role: role}}.spec()
	spec.Fault, spec.RunNumber = "", run.Number
	for _, use := range step.Secrets {
		spec.Secrets = append(spec.Secrets, &weirv1.TaskSecret{Variable: use.Variable})
	}
	if step.Gang != nil {
		spec.Gang = &weirv1.GangPlace{Size: step.Groups[0].Count}
	}
	if step.Checkpoint != nil {
		spec.Saved = []*weirv1.Checkpoint{step.Checkpoint}
	}
	return spec
}

// LoggingCaller returns the identity with which a live task logs to its run, and the id of that run.
func (m *Machine) LoggingCaller(taskID string) (caller rbac.Caller, run string, ok bool) {
	o, err := m.findTask(taskID)
	if err != nil || o.run == nil || !isLive(o.task) {
		return caller, "", false
	}
	return rbac.Caller{Name: o.run.User, Roles: map[string]rbac.Role{teamName(o.run.Team): rbac.Submitter}}, o.run.Id, true
}
