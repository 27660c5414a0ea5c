package client

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/test/inputs"
)

// writeTree creates files, and symbolic links for contents that begin with "-> ". ROOT stands for the root.
func writeTree(t *testing.T, root string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		path := filepath.Join(root, name)
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		if target, ok := strings.CutPrefix(content, "-> "); ok {
			err = errors.Join(err, os.Symlink(strings.ReplaceAll(target, "ROOT", root), path))
		} else {
			err = errors.Join(err, os.WriteFile(path, []byte(content), 0o644))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// uploadedCopy returns a copy of a code directory as a node receives it, and the warnings.
func uploadedCopy(t *testing.T, path string) (string, []string) {
	t.Helper()
	f, err := readCodeDir(t.Context(), "", path, nil, localInputs{})
	var packed bytes.Buffer
	copied := t.TempDir()
	if err := errors.Join(err, cas.ArchiveRemaining(&packed, f.path, f.files, f.followedLinks...), cas.Unpack(&packed, copied)); err != nil {
		t.Fatal(err)
	}
	return copied, f.warnings
}

func TestExternalSymlinksAreFollowed(t *testing.T) {
	root := t.TempDir()
	writeTree(t, root, map[string]string{
		"common/tax.py": "1", "common/.secret": "2", "results/day.csv": "3", "flow/own.py": "4", "large/a.py": "",
		"flow/relative.py": "-> ../common/tax.py", "flow/absolute.py": "-> ROOT/common/tax.py", "flow/lib": "-> ROOT/common",
		"flow/alias.py": "-> own.py", "flow/dangling": "-> ../gone", "flow/out": "-> ROOT/results", "flow/up": "-> ..", "flow/large": "-> ../large",
		"flow/today.csv": "-> ROOT/results/day.csv",
	})
	if err := os.Truncate(filepath.Join(root, "large/a.py"), maxCodeBytes+1); err != nil {
		t.Fatal(err)
	}
	copied, warnings := uploadedCopy(t, filepath.Join(root, "flow"))
	for name, isLink := range map[string]bool{
		"relative.py": false, "absolute.py": false, "lib": false, "lib/tax.py": false, "alias.py": true, "dangling": true, "out": true, "up": true, "large": true,
		"today.csv": true,
	} {
		if info, err := os.Lstat(filepath.Join(copied, name)); err != nil || (info.Mode()&os.ModeSymlink != 0) != isLink {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}
	if _, err := os.Lstat(filepath.Join(copied, "lib/.secret")); err == nil {
		t.Error("a hidden file behind a link is uploaded")
	}
	want := []string{"too large", "lib: uploaded as a copy", "out: uploaded as a link", "today.csv: uploaded as a link", "up: uploaded as a link"}
	if !slices.EqualFunc(warnings, want, strings.Contains) {
		t.Errorf("warnings: %q", warnings)
	}
}

// In random trees with symbolic links, every path in the upload must have the same content as in the original, even
// after the original is deleted. The Python client must upload the same content.
func TestUploadedCodeMatchesOriginal(t *testing.T) {
	const trees = 20
	var roots []string
	want := make(map[string]map[string]string) // by root and path
	for seed := range uint64(trees) {
		rng, root := rand.New(rand.NewPCG(seed, 0)), t.TempDir()
		directories := []string{"flow", "flow/sub", "a", "b", "b/sub", "c"} // Links point to later ones, so there is no cycle.
		files := make(map[string]string)
		for i, directory := range directories {
			files[directory+"/m.py"] = fmt.Sprint(seed, directory)
			for n := range rng.IntN(3) {
				target := directories[i+rng.IntN(len(directories)-i)]
				if target == directory || rng.IntN(2) == 0 {
					target += "/m.py"
				}
				linkText, _ := filepath.Rel(directory, target)
				if rng.IntN(3) == 0 {
					linkText = "ROOT/" + target
				}
				files[fmt.Sprintf("%s/link%d", directory, n)] = "-> " + linkText
			}
		}
		writeTree(t, root, files)
		roots, want[root] = append(roots, root), readThroughLinks(filepath.Join(root, "flow"), "")
	}
	copies := make(map[string][]string)
	for _, root := range roots {
		copied, _ := uploadedCopy(t, filepath.Join(root, "flow"))
		copies[root] = []string{copied}
	}
	if python, err := exec.LookPath("python3"); err == nil {
		inputs.Declare(t, "testdata", "../python")
		command := exec.CommandContext(t.Context(), python, append([]string{"-B", "testdata/archive_code.py"}, roots...)...)
		command.Env = append(command.Environ(), "PYTHONPATH=../python")
		if out, err := command.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		for _, root := range roots {
			archive, err := os.ReadFile(filepath.Join(root, "code.tar"))
			copied := t.TempDir()
			if err := errors.Join(err, cas.Unpack(bytes.NewReader(archive), copied)); err != nil {
				t.Fatal(err)
			}
			copies[root] = append(copies[root], copied)
		}
	}
	for seed, root := range roots {
		if err := os.RemoveAll(root); err != nil {
			t.Fatal(err)
		}
		for client, copied := range copies[root] {
			if got := readThroughLinks(copied, ""); fmt.Sprint(got) != fmt.Sprint(want[root]) {
				t.Errorf("seed %d, client %d:\ngot  %v\nwant %v", seed, client, got, want[root])
			}
		}
	}
}

// readThroughLinks returns the content of every file that can be reached from a directory, or the error.
func readThroughLinks(root, subdir string) map[string]string {
	entries, err := os.ReadDir(root + "/" + subdir)
	if err != nil {
		content, err := os.ReadFile(root + "/" + subdir)
		return map[string]string{subdir: fmt.Sprint(string(content), err)}
	}
	found := make(map[string]string)
	for _, entry := range entries {
		maps.Copy(found, readThroughLinks(root, subdir+"/"+entry.Name()))
	}
	return found
}
