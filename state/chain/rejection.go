package chain

import (
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// RejectionBy returns the record of a deployment's rejection of a version, or nil.
func RejectionBy(v *weirv1.ModelVersion, deployment string) *weirv1.VersionRejection {
	for _, rejection := range v.GetRejections() {
		if rejection.Deployment == deployment {
			return rejection
		}
	}
	return nil
}

// ReturnedBy returns the deployment whose rollback has taken an alias from a version, or "".
func ReturnedBy(v *weirv1.ModelVersion, alias string) string {
	for _, rejection := range v.Rejections {
		if slices.Contains(rejection.Aliases, alias) {
			return rejection.Deployment
		}
	}
	return ""
}

// Returning returns the version to which an alias returns when v is rejected, or 0 to remove the alias.
func (vs Versions) Returning(v *weirv1.ModelVersion, alias string) uint64 {
	for range vs { // An alias may have been moved in a circle.
		v = vs.Get(v.Displaced[alias])
		if v == nil || len(v.Rejections) == 0 {
			return v.GetVersion()
		}
	}
	return 0
}

// CheckRejections returns why a deployment must not get target without a user's decision, or nil (V20).
func (vs Versions) CheckRejections(deployment string, target *weirv1.ModelVersion) error {
	if RejectionBy(target, deployment) != nil {
		return fmt.Errorf("the deployment %s has rolled back %s@%d; to serve it again, run 'weir deploy %[2]s@%[3]d --name %[1]s'",
			deployment, target.Model, target.Version)
	}
	for _, v := range slices.Backward(vs) {
		rejection := RejectionBy(v, deployment)
		if rejection != nil && rejection.Data != weirv1.DataChoice_DATA_CHOICE_KEEP && vs.Inherits(target, v) {
			return fmt.Errorf("%s@%d continues version %d, which the deployment %s has rolled back; %s",
				target.Model, target.Version, v.Version, deployment, Choices(deployment))
		}
	}
	return nil
}

// Choices returns the advice that names the two decisions about the records of a deployment's rejected versions.
func Choices(deployment string) string {
	return fmt.Sprintf("run 'weir deployment keep-data %s' to continue from that version, "+
		"or 'weir deployment drop-data %[1]s' to continue without its records", deployment)
}

// Rejected returns the rejected versions that concern a warm start from base in a top-level run: those that base inherits
// from and whose deployment the run would update, and those that have left an alias that the run continues. updates
// reports whether the run would update a deployment.
func (vs Versions) Rejected(run *weirv1.Run, base *weirv1.ModelVersion, updates func(deployment string) bool) (found []*weirv1.RejectedVersion) {
	for _, v := range vs {
		for _, rejection := range v.Rejections {
			continuesAlias := slices.ContainsFunc(rejection.Aliases, func(alias string) bool { return TurnOn(run, v.Model, alias) != nil })
			isInherited := vs.Inherits(base, v)
			concerns := isInherited && updates(rejection.Deployment)
			if !isInherited {
				concerns = continuesAlias && vs.Succeeds(v, base)
			}
			if concerns {
				found = append(found, &weirv1.RejectedVersion{
					Name: fmt.Sprintf("%s@%d", v.Model, v.Version), Prefix: v.Prefix, Predecessor: vs.Predecessor(v).GetPrefix(),
					Rejection: &weirv1.VersionRejection{Deployment: rejection.Deployment, Data: rejection.Data}, Inherited: isInherited,
					Choices: Choices(rejection.Deployment),
				})
			}
		}
	}
	return found
}
