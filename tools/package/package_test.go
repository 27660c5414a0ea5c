package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// buildRelease packages placeholder binaries and returns the release.
func buildRelease(t *testing.T) release {
	t.Helper()
	built := t.TempDir()
	for name, content := range map[string]string{
		"linux_amd64/weir": "binary", "darwin_arm64/weir": "another", "man/weir.1": ".TH WEIR", "completions/weir.bash": "complete", "completions/_weir": "#compdef weir",
		"linux_amd64/weir-clouds": "larger",
	} {
		path := filepath.Join(built, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	r := release{source: "../..", built: built, out: t.TempDir(), version: "1.2.3", commitTime: time.Unix(1e9, 0).UTC()}
	notices := func(binary string) ([]byte, error) {
		return []byte("notices of " + filepath.Base(filepath.Dir(binary))), nil
	}
	if err := r.write(notices); err != nil {
		t.Fatal(err)
	}
	return r
}

// listTar returns the files of a tar archive with their modes.
func listTar(t *testing.T, r io.Reader) map[string]int64 {
	t.Helper()
	files := make(map[string]int64)
	for archive := tar.NewReader(r); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		} else if err != nil {
			t.Fatal(err)
		}
		files[strings.TrimPrefix(h.Name, "./")] = h.Mode
	}
}

func TestImageHasNoOtherExecutable(t *testing.T) {
	r := buildRelease(t)
	image, err := tarball.ImageFromPath(filepath.Join(r.out, "weir_1.2.3_linux_amd64.image.tar"), nil)
	if err != nil {
		t.Fatal(err)
	}
	config, err := image.ConfigFile()
	if err != nil {
		t.Fatal(err)
	}
	if config.Config.Entrypoint[0] != "/usr/bin/weir" || config.Config.User == "" || config.Architecture != "amd64" {
		t.Errorf("the image runs as %+v", config.Config)
	}
	content := mutate.Extract(image)
	defer content.Close()
	files := listTar(t, content)
	for _, name := range []string{"usr/bin/weir", "tmp", "data", "etc/passwd", "etc/group"} {
		if _, ok := files[name]; !ok {
			if _, ok = files[name+"/"]; !ok {
				t.Errorf("the image lacks %s", name)
			}
		}
		delete(files, name)
		delete(files, name+"/")
	}
	for name, mode := range files {
		if mode&0o111 != 0 && !strings.HasSuffix(name, "/") && !slices.Contains([]string{"etc", "usr", "usr/bin", "usr/share", "usr/share/doc", "usr/share/doc/weir"}, name) {
			t.Errorf("the image has an unexpected executable: %s", name)
		}
	}
}

func TestArchivesAndChecksums(t *testing.T) {
	r := buildRelease(t)
	f, err := os.Open(filepath.Join(r.out, "weir_1.2.3_darwin_arm64.tar.gz"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	zipped, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	files := listTar(t, zipped)
	const dir = "weir_1.2.3_darwin_arm64/"
	if files[dir+"weir"] != 0o755 || files[dir+"LICENSE"] == 0 || files[dir+"man/weir.1"] == 0 || files[dir+"completions/_weir"] == 0 {
		t.Errorf("the archive has %v", files)
	}
	list, err := os.ReadFile(filepath.Join(r.out, "checksums.txt"))
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(list)), "\n")
	if len(lines) != 9 { // an archive for macOS; an archive, deb, rpm and image of each build for Linux
		t.Errorf("checksums of %d files: %s", len(lines), list)
	}
	for _, line := range lines {
		sum, name, _ := strings.Cut(line, "  ")
		content, err := os.ReadFile(filepath.Join(r.out, name))
		if err != nil || sum != fmt.Sprintf("%x", sha256.Sum256(content)) {
			t.Errorf("%s: checksum mismatch or unreadable file: %v", name, err)
		}
	}
}

func TestArtifactsAreReproducible(t *testing.T) {
	first, second := buildRelease(t), buildRelease(t)
	a, errA := os.ReadFile(filepath.Join(first.out, "checksums.txt"))
	b, errB := os.ReadFile(filepath.Join(second.out, "checksums.txt"))
	if err := errors.Join(errA, errB); err != nil || !bytes.Equal(a, b) {
		t.Errorf("%v\n%s\n%s", err, a, b)
	}
}

func TestDebContents(t *testing.T) {
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		t.Skip("no dpkg-deb here")
	}
	r := buildRelease(t)
	path, root := filepath.Join(r.out, "weir_1.2.3_linux_amd64.deb"), t.TempDir()
	if output, err := exec.Command("dpkg-deb", "--extract", path, root).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	for _, name := range []string{
		"usr/bin/weir", "usr/share/man/man1/weir.1.gz", "usr/share/bash-completion/completions/weir", "usr/share/doc/weir/copyright",
		"usr/lib/systemd/system/weir-agent.service", "etc/weir",
	} {
		if _, err := os.Stat(filepath.Join(root, name)); err != nil {
			t.Error(err)
		}
	}
	unit, err := os.ReadFile(filepath.Join(root, "usr/lib/systemd/system/weir-agent.service"))
	if err != nil || !bytes.Contains(unit, []byte("/usr/bin/weir agent")) || bytes.Contains(unit, []byte("/usr/local")) {
		t.Errorf("%v: the unit does not start /usr/bin/weir: %s", err, unit)
	}
	version, err := exec.Command("dpkg-deb", "--field", path, "Version").Output()
	if err != nil || !strings.HasPrefix(string(version), "1.2.3") {
		t.Errorf("%v: package version = %s, want 1.2.3", err, version)
	}
}

func TestEachBuildReplacesTheOther(t *testing.T) {
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		t.Skip("no dpkg-deb here")
	}
	r := buildRelease(t)
	for _, c := range []struct{ name, other, program string }{{leanName, cloudsName, "binary"}, {cloudsName, leanName, "larger"}} {
		base, root := filepath.Join(r.out, c.name+"_1.2.3_linux_amd64"), t.TempDir()
		fields, err := exec.Command("dpkg-deb", "--field", base+".deb", "Package", "Conflicts", "Replaces").Output()
		if want := fmt.Sprintf("Package: %s\nConflicts: %s\nReplaces: %[2]s\n", c.name, c.other); err != nil || string(fields) != want {
			t.Errorf("fields = %q, %v; want %q", fields, err, want)
		}
		err = exec.Command("dpkg-deb", "--extract", base+".deb", root).Run()
		if program, readErr := os.ReadFile(filepath.Join(root, "usr/bin/weir")); string(program) != c.program {
			t.Errorf("%s installs %q: %v", c.name, program, errors.Join(err, readErr))
		}
		tag, err := name.NewTag(c.name + ":1.2.3")
		if err == nil {
			_, err = tarball.ImageFromPath(base+".image.tar", &tag)
		}
		if err != nil {
			t.Errorf("the image of %s: %v", c.name, err)
		}
	}
}
