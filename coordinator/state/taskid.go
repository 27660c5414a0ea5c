package state

import (
	"fmt"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// These take the place of the run id in the ids of serving tasks.
const (
	deploymentOwner = "deployment"
	poolOwner       = "pool"
)

// TaskID identifies a process by its slot and incarnation. Its string form is one of:
//
//	<run>/<step>/<attempt>/<role>/<index>/<incarnation>
//	deployment/<name>/1/serve/<index>/<incarnation>
//	pool/<name>/1/serve/<index>/<incarnation>
type TaskID struct {
	Run         string
	Step        string
	Attempt     uint32
	Role        weirv1.Role
	Index       uint32
	Incarnation uint32
}

func (id TaskID) String() string {
	return fmt.Sprintf("%s/%s/%d/%s/%d/%d", id.Run, id.Step, id.Attempt, RoleName(id.Role), id.Index, id.Incarnation)
}

// Serves reports whether the task belongs to a deployment or pool rather than a run.
func (id TaskID) Serves() bool { return id.Run == deploymentOwner || id.Run == poolOwner }

// Deployment returns the name of the deployment that a dedicated serving task belongs to, or "" for other tasks.
func (id TaskID) Deployment() string {
	if id.Run == deploymentOwner {
		return id.Step
	}
	return ""
}

// RoleName returns the name of a role in task ids and messages: "worker", "ps", "serve" or "command".
func RoleName(role weirv1.Role) string {
	return strings.ToLower(strings.TrimPrefix(role.String(), "ROLE_"))
}

// ParseTaskID is the inverse of TaskID.String.
func ParseTaskID(s string) (TaskID, error) {
	parts := strings.Split(s, "/")
	if len(parts) != 6 {
		return TaskID{}, fmt.Errorf("%w: task id %q has %d parts, want 6", ErrInvalid, s, len(parts))
	}
	id := TaskID{Run: parts[0], Step: parts[1], Role: weirv1.Role(weirv1.Role_value["ROLE_"+strings.ToUpper(parts[3])])}
	for i, number := range map[int]*uint32{2: &id.Attempt, 4: &id.Index, 5: &id.Incarnation} {
		n, err := strconv.ParseUint(parts[i], 10, 32)
		if err != nil {
			return TaskID{}, fmt.Errorf("%w: task id %q: %q is not a number", ErrInvalid, s, parts[i])
		}
		*number = uint32(n)
	}
	if id.String() != s {
		return TaskID{}, fmt.Errorf("%w: invalid task id %q", ErrInvalid, s)
	}
	return id, nil
}
