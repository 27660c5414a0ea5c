// Package access is the part of the replicated state that controls access: users, teams, tokens, joined machines, bucket
// grants and secrets. A Directory reads it, and a Change applies one entry to it. Package state calls both,
// and its contract of determinism applies.
package access

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/security/rbac"
	"github.com/weir-ml/weir/state/rules"
)

// Directory provides read access to the access control state. It shares memory with the cluster state.
type Directory struct {
	state *weirv1.ClusterState
	teams rbac.Teams
}

// Of returns the directory of a state, as the given teams see it.
func Of(state *weirv1.ClusterState, teams rbac.Teams) Directory { return Directory{state, teams} }

// Change applies one entry to access control.
type Change struct {
	Directory
	rules.Entry
	// Changed is set if permissions may have changed.
	Changed *bool
	// TeamRemoved is called after a team has been removed.
	TeamRemoved func(team string)
}

// edit returns the access control state for modification, and sets Changed.
func (c Change) edit() *weirv1.Access {
	*c.Changed = true
	if c.state.Access == nil {
		c.state.Access = new(weirv1.Access)
	}
	return c.state.Access
}

// IsolateDeployments gives each pool of serving processes a separate secret from now on.
func (c Change) IsolateDeployments() { c.edit().IsolatesDeployments = true }
