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

// rolesByName is the inverse of RoleName.
var rolesByName = func() map[string]weirv1.Role {
	roles := make(map[string]weirv1.Role)
	for number := range weirv1.Role_name {
		roles[RoleName(weirv1.Role(number))] = weirv1.Role(number)
	}
	return roles
}()

// ParseTaskID is the inverse of TaskID.String. It does not allocate for a valid id.
func ParseTaskID(s string) (TaskID, error) {
	var parts [6]string
	if n := strings.Count(s, "/") + 1; n != len(parts) {
		return TaskID{}, fmt.Errorf("%w: task id %q has %d parts, want 6", ErrInvalid, s, n)
	}
	for i, rest := 0, s; i < len(parts); i++ {
		parts[i], rest, _ = strings.Cut(rest, "/")
	}
	role, valid := rolesByName[parts[3]]
	var numbers [3]uint32
	for i, digits := range [...]string{parts[2], parts[4], parts[5]} {
		n, err := strconv.ParseUint(digits, 10, 32)
		if err != nil {
			return TaskID{}, fmt.Errorf("%w: task id %q: %q is not a number", ErrInvalid, s, digits)
		}
		numbers[i], valid = uint32(n), valid && (digits[0] != '0' || len(digits) == 1)
	}
	if !valid {
		return TaskID{}, fmt.Errorf("%w: invalid task id %q", ErrInvalid, s)
	}
	return TaskID{Run: parts[0], Step: parts[1], Attempt: numbers[0], Role: role, Index: numbers[1], Incarnation: numbers[2]}, nil
}
