// Package discovery connects a node's gateway and agent through files in a shared directory, so that each keeps working
// while the other is down. It defines the file names, and reads and writes the small files. Start with Find.
package discovery

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

// Files in the shared directory.
const (
	// RoutesFile is the routing table, a weirv1.Routes. The agent replaces it atomically.
	RoutesFile = "routes"
	// SocketFile is the gateway's Unix socket. GET /load returns the weirv1.ServingLoad since the previous call. GET
	// /socket passes the listening socket to another gateway. GET /routes reloads RoutesFile and returns a
	// weirv1.RoutesApplied. POST /leave announces that the gateway is about to stop.
	SocketFile = "gateway.sock"
	// InfoFile holds a GatewayInfo. The gateway writes it once it is ready.
	InfoFile = "gateway.json"
	// MetricsFile holds the gateway's Prometheus metrics.
	MetricsFile = "gateway.prom"
	// CertificateFile holds the node's certificate and key in PEM format, for clients on other machines. The agent
	// replaces it atomically. It is absent until the node has a certificate.
	CertificateFile = "certificate.pem"
	// PublicCertificateFile and PublicKeyFile are symbolic links to an operator's certificate chain and its key, so that
	// the gateway notices a renewal even without an agent. They are absent if there is no such certificate.
	PublicCertificateFile, PublicKeyFile = "public-certificate.pem", "public-key.pem"
	// ProgramFile holds the path of the binary that the gateway runs after the next SIGHUP. If it is absent, the
	// gateway uses its own path.
	ProgramFile = "gateway.program"
	// TracingFile holds the agent's OTEL_ variables, each followed by a zero byte. It is absent if there are none. A
	// gateway outlives its agent, so it could not learn of changes from its environment.
	TracingFile = "gateway.tracing"
)

// GatewayInfo describes a running gateway.
type GatewayInfo struct {
	Address string `json:"address"`
	PID     int    `json:"pid"` // the PID of the supervisor, which holds the listening socket
	Version string `json:"version"`
}

// Publish writes the InfoFile in dir.
func Publish(dir string, info GatewayInfo) error {
	content, err := json.Marshal(info)
	if err != nil {
		return err
	}
	return replaceFile(filepath.Join(dir, InfoFile), content)
}

// Find returns the information that the gateway of dir published last.
func Find(dir string) (info GatewayInfo, err error) {
	content, err := os.ReadFile(filepath.Join(dir, InfoFile))
	if err == nil {
		err = json.Unmarshal(content, &info)
	}
	return info, err
}

// SetProgram sets the binary that the gateway of dir should run.
func SetProgram(dir, path string) error {
	return replaceFile(filepath.Join(dir, ProgramFile), []byte(path))
}

// Program returns the binary that the gateway of dir should run, or fallback if none is set or it is not executable.
func Program(dir, fallback string) string {
	content, err := os.ReadFile(filepath.Join(dir, ProgramFile))
	path := string(content)
	if err != nil || !filepath.IsAbs(path) {
		return fallback
	}
	if info, err := os.Stat(path); err != nil || info.IsDir() || info.Mode()&0o111 == 0 {
		return fallback
	}
	return path
}

// TracingVariables returns the variables of an environment that configure OpenTelemetry, sorted.
func TracingVariables(environment []string) []string {
	variables := slices.DeleteFunc(slices.Clone(environment), func(variable string) bool { return !strings.HasPrefix(variable, "OTEL_") })
	slices.Sort(variables)
	return variables
}

// SetTracing sets the OTEL_ variables for the gateway of dir, and reports whether they have changed.
func SetTracing(dir string, variables []string) (changed bool, err error) {
	path := filepath.Join(dir, TracingFile)
	switch {
	case slices.Equal(Tracing(dir), variables):
		return false, nil
	case len(variables) == 0:
		return true, os.Remove(path)
	default:
		return true, replaceFile(path, []byte(strings.Join(variables, "\x00")+"\x00"))
	}
}

// SetPublicCertificate links PublicCertificateFile and PublicKeyFile in dir to the given absolute paths, or removes
// them if the paths are empty.
func SetPublicCertificate(dir, certificate, key string) error {
	for name, target := range map[string]string{PublicCertificateFile: certificate, PublicKeyFile: key} {
		path := filepath.Join(dir, name)
		if current, _ := os.Readlink(path); current == target { // current is "" if there is no link.
			continue
		}
		var err error
		if target == "" {
			err = os.Remove(path)
		} else {
			_ = os.Remove(path + ".new") // It exists only after a crash.
			if err = os.Symlink(target, path+".new"); err == nil {
				err = os.Rename(path+".new", path)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Tracing returns the OTEL_ variables for the gateway of dir, as "NAME=value".
func Tracing(dir string) []string {
	content, _ := os.ReadFile(filepath.Join(dir, TracingFile)) // Without the file, there are none.
	return TracingVariables(strings.Split(string(content), "\x00"))
}

// Socket returns an address for the Unix socket name in dir. It works even if the full path exceeds the length limit for
// socket addresses. The address is valid until release is called.
func Socket(dir, name string) (address string, release func(), err error) {
	if runtime.GOOS != "linux" {
		return linkSocket(dir, name)
	}
	directory, err := os.Open(dir)
	if err != nil {
		return "", nil, err
	}
	return fmt.Sprintf("/proc/self/fd/%d/%s", directory.Fd(), name), func() { _ = directory.Close() }, nil // Nothing was written.
}

// maxSocketBytes is the length limit of a socket's address on macOS.
const maxSocketBytes = 103

// linkSocket implements Socket without /proc. It shortens a long path with a link in a private directory. A relative path
// would require changing the working directory, which all goroutines share.
func linkSocket(dir, name string) (address string, release func(), err error) {
	address = filepath.Join(dir, name)
	if len(address) <= maxSocketBytes {
		return address, func() {}, nil
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", nil, err
	}
	private, err := os.MkdirTemp("/tmp", "weir-socket-") // $TMPDIR may be too long itself.
	if err != nil {
		return "", nil, err
	}
	release = func() { _ = os.RemoveAll(private) } // It holds only the link.
	if err := os.Symlink(dir, filepath.Join(private, "dir")); err != nil {
		release()
		return "", nil, err
	}
	return filepath.Join(private, "dir", name), release, nil
}

// replaceFile writes a file atomically: concurrent readers see either the old or the new content.
func replaceFile(path string, content []byte) error {
	temp := fmt.Sprintf("%s.%d", path, os.Getpid())
	if err := os.WriteFile(temp, content, 0o600); err != nil {
		return err
	}
	return os.Rename(temp, path)
}

// MaxMisses is the number of consecutive unanswered polls after which a gateway counts as missing. The agent polls once
// per second. The limit leaves time for a restart, and is well below the 10 seconds that a deploy waits for gateways.
const MaxMisses = 5
