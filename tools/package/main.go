// Command package builds release artifacts from compiled binaries: archives, deb and rpm packages, container images,
// Python wheels and checksums. 'make package' builds the binaries and runs it.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// release holds the settings shared by all artifacts of one release.
type release struct {
	// source is the repository root. built contains the binaries as OS_ARCH/weir and OS_ARCH/weir-clouds, and the man and
	// completions directories.
	source, built string
	out           string
	version       string
	commitTime    time.Time
	// wheelBuilder is the path of pyproject-build; empty omits the wheels.
	wheelBuilder string
}

func main() {
	var r release
	var seconds int64
	flag.StringVar(&r.source, "source", "../..", "repository root")
	flag.StringVar(&r.built, "built", "", "directory that contains the binaries (as OS_ARCH/weir and OS_ARCH/weir-clouds), man and completions")
	flag.StringVar(&r.out, "out", "", "output directory")
	flag.StringVar(&r.version, "version", "", "semantic version, such as 1.2.3")
	flag.Int64Var(&seconds, "time", 0, "commit time in Unix seconds, which makes the packages reproducible")
	flag.StringVar(&r.wheelBuilder, "wheel-builder", "", "path of pyproject-build; without it, no Python wheels are built")
	flag.Parse()
	r.commitTime = time.Unix(seconds, 0).UTC()
	if err := r.write(r.notices); err != nil {
		fmt.Fprintln(os.Stderr, "package:", err)
		os.Exit(1)
	}
}

// platform is a GOOS and GOARCH pair.
type platform struct{ goos, goarch string }

func (p platform) String() string { return p.goos + "_" + p.goarch }

// binary is a built program with the third-party notices that must accompany it.
type binary struct {
	path    string
	notices []byte
}

// The names of the two builds and of their artifacts. Both install the program as "weir".
const leanName, cloudsName = "weir", "weir-clouds"

func (b binary) name() string { return filepath.Base(b.path) }

// write packages every built binary. notices returns a binary's third-party notices.
func (r release) write(notices func(binary string) ([]byte, error)) error {
	paths, err := filepath.Glob(filepath.Join(r.built, "*_*", leanName+"*"))
	if err != nil {
		return err
	}
	if len(paths) == 0 {
		return errors.New("no binary found in " + r.built)
	}
	slices.Sort(paths)
	var wheels []string
	for _, path := range paths {
		goos, goarch, _ := strings.Cut(filepath.Base(filepath.Dir(path)), "_")
		p, b := platform{goos, goarch}, binary{path: path}
		if b.notices, err = notices(path); err != nil {
			return fmt.Errorf("%s: %w", p, err)
		}
		steps := []func(platform, binary) error{r.archive}
		if goos == "linux" {
			steps = append(steps, r.deb, r.rpm, r.image)
		}
		for _, step := range steps {
			if err := step(p, b); err != nil {
				return fmt.Errorf("%s: %w", p, err)
			}
		}
		if r.wheelBuilder != "" && b.name() == leanName {
			wheel, err := r.wheel(b)
			if err != nil {
				return fmt.Errorf("%s: %w", p, err)
			}
			wheels = append(wheels, wheel)
		}
	}
	return r.checksums(wheels)
}

// artifactPath returns the output path of the artifact with the given suffix.
func (r release) artifactPath(p platform, b binary, suffix string) string {
	return filepath.Join(r.out, fmt.Sprintf("%s_%s_%s%s", b.name(), r.version, p, suffix))
}
