// Package chain holds the rules for the names of a model that is trained day after day: when a run may move a name, in which
// order runs take their turns, and what a rollback means for the next run (V16 to V20 in ../DESIGN.md). It is pure, and
// sees only the records that it is given. Start with Versions and Mover.
package chain

import (
	"cmp"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Versions are the registered versions of one model, in ascending order.
type Versions []*weirv1.ModelVersion

// Get returns a version, or nil.
func (vs Versions) Get(number uint64) *weirv1.ModelVersion {
	i, found := slices.BinarySearchFunc(vs, number, func(v *weirv1.ModelVersion, number uint64) int { return cmp.Compare(v.Version, number) })
	if !found {
		return nil
	}
	return vs[i]
}

// WithPrefix returns the newest version whose files are in a directory, or nil. Equal models share their directory.
func (vs Versions) WithPrefix(prefix string) *weirv1.ModelVersion {
	for _, v := range slices.Backward(vs) {
		if v.Prefix == prefix {
			return v
		}
	}
	return nil
}

// Latest returns the version that "latest" names: the newest one that was not held back, or else the newest one. It
// returns 0 if there is no version.
func (vs Versions) Latest() uint64 {
	for _, v := range slices.Backward(vs) {
		if !v.HeldBack {
			return v.Version
		}
	}
	if len(vs) == 0 {
		return 0
	}
	return vs[len(vs)-1].Version
}

// Predecessor returns the version that was the head of the chain before v, or nil.
func (vs Versions) Predecessor(v *weirv1.ModelVersion) *weirv1.ModelVersion {
	return vs.Get(cmp.Or(v.Replaces, v.Parent))
}

// Succeeds reports whether v is earlier, or comes after it in a chain. A replay comes after the head that it replaces.
func (vs Versions) Succeeds(v, earlier *weirv1.ModelVersion) bool {
	return reaches(v, earlier, vs.Predecessor)
}

// Inherits reports whether v is ancestor, or has continued its parameters.
func (vs Versions) Inherits(v, ancestor *weirv1.ModelVersion) bool {
	return reaches(v, ancestor, func(v *weirv1.ModelVersion) *weirv1.ModelVersion { return vs.Get(v.Parent) })
}

// reaches reports whether following next from v leads to the model of target. next returns an older version.
func reaches(v, target *weirv1.ModelVersion, next func(*weirv1.ModelVersion) *weirv1.ModelVersion) bool {
	for ; v != nil && target != nil; v = next(v) {
		if v.Prefix == target.Prefix {
			return true
		}
	}
	return false
}

// Unlink makes the other versions refer past one that is about to be removed, so that their descent stays known.
func (vs Versions) Unlink(removed *weirv1.ModelVersion) {
	for _, v := range vs {
		if v.Parent == removed.Version {
			v.Replaces = cmp.Or(v.Replaces, removed.Replaces)
			v.Parent = removed.Parent
		}
		if v.Replaces == removed.Version {
			v.Replaces = cmp.Or(removed.Replaces, removed.Parent)
		}
		for alias, before := range v.Displaced {
			if before == removed.Version {
				v.Displaced[alias] = removed.Displaced[alias]
			}
		}
	}
}

// Link sets the descent of a version that is about to be registered. parent is the directory of the model that it continues.
func (vs Versions) Link(v *weirv1.ModelVersion, parent string) {
	v.Parent = vs.WithPrefix(parent).GetVersion()
	// A replay ends with a job on new records, or else its last intermediate version is exported again.
	for _, replayed := range []*weirv1.ModelVersion{vs.Get(v.Parent), vs.WithPrefix(v.Prefix)} {
		if replayed.GetIntermediate() && !v.Intermediate {
			v.Replaces = replayed.Replaces
		}
	}
}

// Repeated returns the version that already stands for one that is about to be registered, or nil: the same model from the
// same step of the same run, or from the same replay.
func (vs Versions) Repeated(v *weirv1.ModelVersion) *weirv1.ModelVersion {
	for _, known := range slices.Backward(vs) {
		isSameStep := known.RunId == v.RunId && known.Step == v.Step
		isSameReplay := known.Intermediate && v.Intermediate && known.Replaces == v.Replaces
		if known.Prefix == v.Prefix && (isSameStep || isSameReplay) {
			return known
		}
	}
	return nil
}
