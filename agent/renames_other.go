//go:build !linux

package agent

// watchRenames knows of none here. Only the times of a file tell.
func watchRenames(string) (renamed func(name string) bool, end func()) {
	return func(string) bool { return false }, func() {}
}
