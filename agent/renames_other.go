//go:build !linux

package agent

// watchRenames cannot observe renames on this system, so only timestamps reveal them.
func watchRenames(string) (creationOf func(name string) creationKind, stop func()) {
	return func(string) creationKind { return creationUnknown }, func() {}
}
