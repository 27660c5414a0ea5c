// Package portable runs Weir's code for macOS on Linux, so that tests find what depends on Linux by mistake. It compiles
// the files that a build for macOS would, and hides /proc from the program. The kernel, the C library and Python remain
// those of Linux. Start with Build.
package portable

import (
	"encoding/json"
	"fmt"
	"go/build"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/test/hang"
	"github.com/weir-ml/weir/internal/test/inputs"
)

// launcher runs a program in a mount namespace with an empty /proc. Two entries remain, because the Linux builds of Go's
// os.Executable and of PyTorch read them.
//
// /dev/shm is private, because LLVM's OpenMP leaves a file there under the PID of each killed process. A later process with
// that PID validates the file against /proc/PID/maps, and aborts if that is missing.
const launcher = `#!/bin/sh
exec unshare --map-root-user --mount sh -ec '
cpus=$(cat /proc/cpuinfo)
mount -n -t tmpfs tmpfs /dev/shm
mount -n -t tmpfs tmpfs /proc
mkdir /proc/self
ln -s "$0" /proc/self/exe
echo "$cpus" >/proc/cpuinfo
exec "$0" "$@"' '%s' "$@"
`

// Build runs "go build" or "go test -c" on a package of the module, such as "./cmd/weir", and returns a script that
// starts the result without /proc. It skips the test where that is impossible.
func Build(t *testing.T, command, pkg string) string {
	t.Helper()
	root, dir := inputs.Root(t), t.TempDir()
	binary := filepath.Join(dir, "weir")
	script := writeLauncher(t, binary)
	inputs.DeclareModule(t)
	overlay, err := writeOverlay(root, dir)
	if err != nil {
		t.Fatal(err)
	}
	arguments := append(strings.Fields(command), "-overlay", overlay, "-ldflags", hang.LinkerFlags(), "-o", binary, pkg)
	compile := exec.CommandContext(t.Context(), "go", arguments...)
	compile.Dir = root
	if output, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("go %s %s with the files for macOS: %v\n%s", command, pkg, err, output)
	}
	return script
}

// writeLauncher returns a script that starts binary without /proc, or skips the test.
func writeLauncher(t *testing.T, binary string) string {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("SKIPPED: the other tests take the portable paths on this platform")
	}
	if output, err := exec.Command("unshare", "--map-root-user", "--mount", "mount", "-n", "-t", "tmpfs", "tmpfs", "/proc").CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: hiding /proc needs unshare, and permission to create user and mount namespaces: %v %s", err, output)
	}
	script := filepath.Join(t.TempDir(), "weir-without-proc")
	if err := os.WriteFile(script, fmt.Appendf(nil, launcher, binary), 0o755); err != nil {
		t.Fatal(err)
	}
	return script
}

var (
	constraint = regexp.MustCompile(`(?m)^//go:build .*$`)
	linuxCheck = regexp.MustCompile(`(runtime\.GOOS [=!]=) "linux"`)
	darwinAPI  = regexp.MustCompile(`\bunix\.(Sync\b|Sysctl\w+|Kqueue|Kevent\w*|EVFILT_\w+|EV_\w+|NOTE_\w+)`)
)

// writeOverlay writes an overlay for the go command to dir, and returns its path.
func writeOverlay(root, dir string) (string, error) {
	linux, darwin := build.Default, build.Default
	darwin.GOOS = "darwin"
	replace := make(map[string]string)
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && path != root && (entry.Name()[0] == '.' || slices.Contains([]string{"node_modules", "testdata"}, entry.Name())) {
			return filepath.SkipDir
		}
		if filepath.Ext(path) != ".go" {
			return nil
		}
		onLinux, _ := linux.MatchFile(filepath.Split(path)) // The compiler reports a malformed file.
		if onDarwin, err := darwin.MatchFile(filepath.Split(path)); !onDarwin {
			if onLinux {
				replace[path] = ""
			}
			return err
		}
		source, err := os.ReadFile(path)
		if err != nil || (onLinux && !linuxCheck.Match(source)) {
			return err
		}
		path = strings.Replace(path, "_darwin", "_portable", 1)
		replace[path] = filepath.Join(dir, fmt.Sprint(len(replace), ".go"))
		return os.WriteFile(replace[path], []byte(port(string(source))), 0o600)
	})
	if err != nil {
		return "", err
	}
	content, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, content, 0o600)
}

// port makes a source file compile on Linux and behave as on macOS.
func port(source string) string {
	source = linuxCheck.ReplaceAllString(constraint.ReplaceAllString(source, ""), `$1 "another"`)
	if !darwinAPI.MatchString(source) {
		return source
	}
	const imports = `"golang.org/x/sys/unix"`
	source = strings.Replace(source, imports, imports+`; "github.com/weir-ml/weir/test/portable/testdata/darwin"`, 1)
	return darwinAPI.ReplaceAllString(source, "darwin.$1") + "var _ unix.Errno\n"
}
