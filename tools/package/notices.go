package main

import (
	"bytes"
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
)

// noticesFile is the name under which every archive, package and image contains the notices.
const noticesFile = "THIRD_PARTY_NOTICES"

// embeddedNotices are the notices of third-party content that the binary embeds, relative to the project's root.
var embeddedNotices = []string{"web/dist/notices.txt", "examples/digits/ATTRIBUTION.md"}

// component is third-party code that is linked into a binary.
type component struct {
	name   string // including the version
	source string // where to get the source code: a URL or a command
	// dir is a local copy of the source code. With rootOnly, its subdirectories are not searched for license files.
	dir      string
	rootOnly bool
}

// notices returns the license notices for all third-party content in a binary.
func (r release) notices(binary string) ([]byte, error) {
	components, err := r.components(binary)
	if err != nil {
		return nil, err
	}
	text, err := renderNotices(components)
	if err != nil {
		return nil, err
	}
	for _, path := range embeddedNotices {
		content, err := os.ReadFile(filepath.Join(r.source, path))
		if err != nil {
			return nil, fmt.Errorf("notices: %w; run 'make web' to generate the console's notices", err)
		}
		text = fmt.Appendf(text, "\n%s\nEmbedded content (%s)\n\n%s", rule, path, content)
	}
	return text, nil
}

// components lists the Go standard library and the modules in a binary's build information.
func (r release) components(binary string) ([]component, error) {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return nil, fmt.Errorf("notices: %w", err)
	}
	root, err := r.goCommand("env", "GOROOT")
	if err != nil {
		return nil, err
	}
	version, _, _ := strings.Cut(info.GoVersion, " ") // Experiments may follow.
	components := []component{{
		name: "The Go standard library " + version, source: "https://go.dev/dl/" + version + ".src.tar.gz",
		dir: strings.TrimSpace(string(root)), rootOnly: true,
	}}
	if len(info.Deps) == 0 {
		return components, nil // Without arguments, the command below lists all modules.
	}
	arguments := []string{"mod", "download", "-json"}
	for _, dep := range info.Deps {
		if dep.Replace != nil {
			dep = dep.Replace
		}
		arguments = append(arguments, dep.Path+"@"+dep.Version)
	}
	output, err := r.goCommand(arguments...)
	if err != nil {
		return nil, err
	}
	for decoder := json.NewDecoder(bytes.NewReader(output)); decoder.More(); {
		var m struct{ Path, Version, Dir string }
		if err := decoder.Decode(&m); err != nil {
			return nil, fmt.Errorf("notices: go mod download: %w", err)
		}
		// A path and a version resolve through any module proxy, or without one.
		source := "go mod download " + m.Path + "@" + m.Version
		components = append(components, component{name: m.Path + " " + m.Version, source: source, dir: m.Dir})
	}
	return components, nil
}

func (r release) goCommand(arguments ...string) ([]byte, error) {
	command := exec.Command("go", arguments...)
	command.Dir, command.Stderr = r.source, os.Stderr
	output, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("notices: go %s %s: %w\n%s", arguments[0], arguments[1], err, output)
	}
	return output, nil
}

var rule = strings.Repeat("=", 80)

// renderNotices lists the components with their sources and license files. Duplicate texts are printed once.
func renderNotices(components []component) ([]byte, error) {
	var mpl, body bytes.Buffer
	printed := make(map[string]string) // where each text first appears
	for _, c := range components {
		paths, err := licenseFiles(c)
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(&body, "\n%s\n%s\nSource: %s\n", rule, c.name, c.source)
		isMPL := false
		for _, path := range paths {
			content, err := os.ReadFile(filepath.Join(c.dir, path))
			if err != nil {
				return nil, err
			}
			text := strings.TrimRight(string(content), " \r\n")
			isMPL = isMPL || strings.Contains(text, "Mozilla Public License")
			if first, ok := printed[text]; ok {
				text = "The same text as " + first + ", above."
			} else {
				printed[text] = path + " of " + c.name
			}
			fmt.Fprintf(&body, "\n--- %s\n\n%s\n", path, text)
		}
		if isMPL {
			fmt.Fprintf(&mpl, "  %s\n    %s\n", c.name, c.source)
		}
	}
	text := []byte("Weir includes the third-party software and content below, each under its own license.\n")
	if mpl.Len() > 0 {
		text = fmt.Appendf(text, "\nThese components are covered by the Mozilla Public License 2.0. They are unmodified, and their\n"+
			"source code is available under that license with these commands:\n\n%s", mpl.Bytes())
	}
	return append(text, body.Bytes()...), nil
}

var (
	licenseName = regexp.MustCompile(`(?i)licen[cs]e|copying`)
	noticeName  = regexp.MustCompile(`(?i)^(notice|patents|copyright)`)
	codeName    = regexp.MustCompile(`\.(go|sh|py|ya?ml|json)$`)
)

// licenseFiles returns the relative paths of a component's license and notice files, including those of vendored code.
// A component without a license at its root cannot be shipped.
func licenseFiles(c component) (paths []string, err error) {
	licensed := false
	err = fs.WalkDir(os.DirFS(c.dir), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == "." {
			return err
		}
		switch name := entry.Name(); {
		case entry.IsDir():
			if c.rootOnly || name == "testdata" || strings.HasPrefix(name, ".") {
				return fs.SkipDir
			}
		case codeName.MatchString(name):
		case licenseName.MatchString(name), noticeName.MatchString(name):
			paths = append(paths, path)
			licensed = licensed || (path == name && licenseName.MatchString(name))
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("notices: %s: %w", c.name, err)
	}
	if !licensed {
		return nil, fmt.Errorf("notices: %s: no license file in %s; do not ship it without one", c.name, c.dir)
	}
	return paths, nil
}
