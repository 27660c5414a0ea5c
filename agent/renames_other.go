//go:build !linux

package agent

// watchRenames cannot observe renames on this system, so only timestamps reveal them.
func watchRenames(string) (arrived func(name string) arrival, end func()) {
	return func(string) arrival { return unobserved }, func() {}
}
