package schedule

import (
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
)

// UserCodeLabel holds an operator's decision on whether a node runs user code.
const UserCodeLabel = "user-code"

// The values of UserCodeLabel. Weir itself sets only UserCodeUndecided, on a new node that cannot isolate the cluster's teams.
const (
	UserCodeAllowed   = "allow"
	UserCodeRefused   = "refuse"
	UserCodeUndecided = "undecided"
)

// RunsUserCode selects the nodes whose serving processes may run the code of a model.
var RunsUserCode = &weirv1.Where{Label: UserCodeLabel, Values: []string{UserCodeRefused, UserCodeUndecided}, Not: true}

// RefusesUserCode reports whether RunsUserCode excludes a node.
func RefusesUserCode(node *weirv1.Node) bool { return !Matches(node, []*weirv1.Where{RunsUserCode}) }

// LacksIsolation reports whether user code on a node could read the data of all teams.
func LacksIsolation(node *weirv1.Node) bool { return node.GetLabels()[edition.UnisolatedLabel] != "" }

// NeedsDecision reports whether a node lacks isolation, and its operator has neither allowed nor refused user code on it.
func NeedsDecision(node *weirv1.Node) bool {
	decision := label(node, UserCodeLabel)
	return LacksIsolation(node) && decision != UserCodeAllowed && decision != UserCodeRefused
}

// refusesSteps reports whether a node is closed to steps. Even a built-in step may run the code of the model that it reads.
func refusesSteps(node *weirv1.Node) bool { return LacksIsolation(node) && RefusesUserCode(node) }

// DecisionAdvice returns the operator's choices for a node that NeedsDecision.
func DecisionAdvice(node string) string {
	return "restart its agent as root with --user-ids, or let its user code read the data of all teams with 'weir node label " + node + " user-code=allow'"
}
