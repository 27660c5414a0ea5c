package release

import "slices"

// The commits of the releases that a test treats specially.
const (
	First  = "fb8299c"
	Second = "d5192cf2"
	V100   = "746b2a59"
)

// All returns the commits of all releases, oldest first. Append to it at a release; every upgrade test follows it.
func All() []string {
	return []string{First, Second, "48085094", "7c7b6b32", V100, "a0c3841f", "6eb0ca67e", "0b9ea5963"}
}

// Upgradable returns All and two commits between the first two releases, whose clusters can be upgraded too.
func Upgradable() []string { return slices.Insert(All(), 1, "fa95979", "b9b8e6a1") }

// Latest returns the commit of the newest release.
func Latest() string {
	all := All()
	return all[len(all)-1]
}

// Before returns the releases that precede one of All.
func Before(commit string) []string { return All()[:slices.Index(All(), commit)] }

// After returns the releases that follow one of All.
func After(commit string) []string { return All()[len(Before(commit))+1:] }
