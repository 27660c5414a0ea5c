// Command notices prints the licenses of the npm packages in the built console. 'npm run build' runs it in web and
// stores the result in dist, so that 'make package' needs no node_modules.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

func main() {
	text, err := notices(os.DirFS("."))
	if err == nil {
		_, err = os.Stdout.Write(text)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "notices:", err)
		os.Exit(1)
	}
}

var licenseName = regexp.MustCompile(`(?i)^(un)?(licen[cs]e|copying|notice)`)

// notices reads package-lock.json and node_modules. It covers runtime dependencies, and the fonts, which are bundled
// although they are development dependencies.
func notices(web fs.FS) ([]byte, error) {
	content, err := fs.ReadFile(web, "package-lock.json")
	if err != nil {
		return nil, err
	}
	var lock struct {
		Packages map[string]struct {
			Version, License string
			Dev, DevOptional bool
		}
	}
	if err := json.Unmarshal(content, &lock); err != nil {
		return nil, fmt.Errorf("package-lock.json: %w", err)
	}
	text := []byte("The console includes these npm packages.\n")
	for _, dir := range slices.Sorted(maps.Keys(lock.Packages)) {
		p, name := lock.Packages[dir], strings.TrimPrefix(dir, "node_modules/")
		if dir == "" || ((p.Dev || p.DevOptional) && !strings.HasPrefix(name, "@fontsource")) {
			continue
		}
		entries, err := fs.ReadDir(web, dir)
		if err != nil {
			return nil, fmt.Errorf("%w; run 'npm ci'", err)
		}
		entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.IsDir() || !licenseName.MatchString(e.Name()) })
		if len(entries) == 0 && p.License == "" {
			return nil, fmt.Errorf("%s: no licence; do not ship it without one", name)
		}
		text = fmt.Appendf(text, "\n--- %s %s (%s)\n", name, p.Version, p.License)
		for _, entry := range entries {
			content, err := fs.ReadFile(web, path.Join(dir, entry.Name()))
			if err != nil {
				return nil, err
			}
			text = fmt.Appendf(text, "\n%s\n", bytes.TrimSpace(content))
		}
	}
	return text, nil
}
