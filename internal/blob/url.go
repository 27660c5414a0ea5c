package blob

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

// DirectoryURL returns the URL of the store in a directory, given as an absolute path. A path that needs no escaping
// keeps its spelling, spaces included, because agents derive the name of their serving directory from the URL.
func DirectoryURL(path string) string {
	plain := "file://" + path
	if parsed, ok := DirectoryOf(plain); ok && parsed == path {
		return plain
	}
	return (&url.URL{Scheme: "file", Path: path}).String()
}

// DirectoryOf returns the directory that Open uses for a URL, and false if it is no valid URL of a directory.
func DirectoryOf(rawURL string) (string, bool) {
	u, err := url.Parse(rawURL)
	if err != nil || u.Scheme != "file" || u.Host != "" || !strings.HasPrefix(u.Path, "/") || u.RawQuery != "" {
		return "", false
	}
	return u.Path, true
}

// IsStore reports whether a directory has been opened as a store.
func IsStore(directory string) bool {
	_, err := os.Stat(filepath.Join(directory, tempDir))
	return err == nil
}

// UnescapedDirectory returns where releases up to d5192cf2 put the store that was meant for path. They appended the
// path to "file://" without escaping it, so '#' cut it off and "%20" became a space.
func UnescapedDirectory(path string) (string, bool) { return DirectoryOf("file://" + path) }
