package cli

import (
	"os"
	"path/filepath"
	"slices"
)

// A command asks the coordinator first that led when the last command ran. That saves it a connection with its TLS handshake in most
// calls. The address is only a hint: it counts if the context names it too, and a wrong one costs what having none does.

// lastLeaderPath returns "" for a user without a cache folder.
func lastLeaderPath() string {
	folder, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(folder, "weir", "leader")
}

// leaderFirst returns the addresses, with that of the last leader in front.
func leaderFirst(addresses []string) []string {
	last, _ := os.ReadFile(lastLeaderPath()) // There may be none.
	at := max(slices.Index(addresses, string(last)), 0)
	return slices.Concat(addresses[at:], addresses[:at])
}

// rememberLeader does its best: a command works without the hint.
func rememberLeader(address string) {
	if path := lastLeaderPath(); path != "" && os.MkdirAll(filepath.Dir(path), 0o700) == nil {
		_ = os.WriteFile(path, []byte(address), 0o600)
	}
}
