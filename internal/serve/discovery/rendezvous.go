// Package discovery connects a node's gateway and agent through files in a shared directory, so that each keeps working
// while the other is down. It has the names of these files, and reads and writes the small ones. Start with Find.
package discovery

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
)

// Files of the folder.
const (
	// RoutesFile is the table of routes, a weirv1.Routes. The agent replaces it whole.
	RoutesFile = "routes"
	// SocketFile is a Unix socket of the gateway. It takes GET /load, and answers with a weirv1.ServingLoad since the last question; GET
	// /socket gives another gateway the listening socket. GET /routes reloads RoutesFile and returns a weirv1.RoutesApplied.
	SocketFile = "gateway.sock"
	// PlaceFile is a Place, written when the gateway answers.
	PlaceFile = "gateway.json"
	// MetricsFile has the series of the gateway.
	MetricsFile = "gateway.prom"
	// CertificateFile has the certificate of the node and its key as PEM, for callers from other machines. The agent replaces it whole; there is
	// none while the node has no certificate.
	CertificateFile = "certificate.pem"
	// ProgramFile has the path of the program that the gateway shall be from the next SIGHUP on. Without it, that is the one at its own path.
	ProgramFile = "gateway.program"
)

// Place says where a gateway answers, and who it is.
type Place struct {
	Address string `json:"address"`
	PID     int    `json:"pid"` // of the process that keeps the address
	Version string `json:"version"`
}

// Tell writes where the gateway of a folder answers.
func Tell(folder string, place Place) error {
	content, err := json.Marshal(place)
	if err != nil {
		return err
	}
	return replace(filepath.Join(folder, PlaceFile), content)
}

// Find returns what the gateway of a folder has told last.
func Find(folder string) (place Place, err error) {
	content, err := os.ReadFile(filepath.Join(folder, PlaceFile))
	if err == nil {
		err = json.Unmarshal(content, &place)
	}
	return place, err
}

// SetProgram names the program for the gateway of a folder.
func SetProgram(folder, path string) error {
	return replace(filepath.Join(folder, ProgramFile), []byte(path))
}

// Program returns the program that the gateway of a folder shall be, or otherwise if none is named that can run.
func Program(folder, otherwise string) string {
	content, err := os.ReadFile(filepath.Join(folder, ProgramFile))
	path := string(content)
	if err != nil || !filepath.IsAbs(path) {
		return otherwise
	}
	if info, err := os.Stat(path); err != nil || info.IsDir() || info.Mode()&0o111 == 0 {
		return otherwise
	}
	return path
}

// Socket returns an address for a Unix socket in a folder, whose path may be longer than the system allows for an address. It is good until
// release.
func Socket(folder, name string) (address string, release func(), err error) {
	if runtime.GOOS != "linux" {
		return filepath.Join(folder, name), func() {}, nil
	}
	directory, err := os.Open(folder)
	if err != nil {
		return "", nil, err
	}
	return fmt.Sprintf("/proc/self/fd/%d/%s", directory.Fd(), name), func() { _ = directory.Close() }, nil // It was only named.
}

// replace writes a file whole: who reads it meanwhile finds the one before.
func replace(path string, content []byte) error {
	fresh := fmt.Sprintf("%s.%d", path, os.Getpid())
	if err := os.WriteFile(fresh, content, 0o600); err != nil {
		return err
	}
	return os.Rename(fresh, path)
}
