//go:build !linux

package agent

// watchRenames cannot observe renames on this system, so only timestamps reveal them.
func watchRenames(string) (arrivalOf func(name string) arrival, stop func()) {
	return func(string) arrival { return unobserved }, func() {}
}
