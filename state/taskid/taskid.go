// Package taskid formats and parses the ids of tasks, which name the run or deployment, the slot and the incarnation.
package taskid

import (
	"fmt"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/state/rules"
)

// DescribeSlot names the slot of a task, such as "worker 0".
func DescribeSlot(id ID) string { return fmt.Sprintf("%s %d", RoleName(id.Role), id.Index) }

// These take the place of the run id in the ids of serving tasks.
const (
	DeploymentOwner = "deployment"
	PoolOwner       = "pool"
)

// ID identifies a process by its slot and incarnation. Its string form is one of:
//
//	<run>/<step>/<attempt>/<role>/<index>/<incarnation>
//	deployment/<name>/<generation>/serve/<index>/<incarnation>
//	pool/<name>/1/serve/<index>/<incarnation>
type ID struct {
	Run         string
	Step        string
	Attempt     uint32
	Role        weirv1.Role
	Index       uint32
	Incarnation uint32
}

func (id ID) String() string {
	return fmt.Sprintf("%s/%s/%d/%s/%d/%d", id.Run, id.Step, id.Attempt, RoleName(id.Role), id.Index, id.Incarnation)
}

// Serves reports whether the task belongs to a deployment or pool rather than a run.
func (id ID) Serves() bool { return id.Run == DeploymentOwner || id.Run == PoolOwner }

// Deployment returns the name of the deployment that a dedicated serving task belongs to, or "" for other tasks.
func (id ID) Deployment() string {
	if id.Run == DeploymentOwner {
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

// Parse is the inverse of ID.String. It does not allocate for a valid id.
func Parse(s string) (ID, error) {
	var parts [6]string
	if n := strings.Count(s, "/") + 1; n != len(parts) {
		return ID{}, fmt.Errorf("%w: task id %q has %d parts, want 6", rules.ErrInvalid, s, n)
	}
	for i, rest := 0, s; i < len(parts); i++ {
		parts[i], rest, _ = strings.Cut(rest, "/")
	}
	role, valid := rolesByName[parts[3]]
	var numbers [3]uint32
	for i, digits := range [...]string{parts[2], parts[4], parts[5]} {
		n, err := strconv.ParseUint(digits, 10, 32)
		if err != nil {
			return ID{}, fmt.Errorf("%w: task id %q: %q is not a number", rules.ErrInvalid, s, digits)
		}
		numbers[i], valid = uint32(n), valid && (digits[0] != '0' || len(digits) == 1)
	}
	if !valid {
		return ID{}, fmt.Errorf("%w: invalid task id %q", rules.ErrInvalid, s)
	}
	return ID{Run: parts[0], Step: parts[1], Attempt: numbers[0], Role: role, Index: numbers[1], Incarnation: numbers[2]}, nil
}
