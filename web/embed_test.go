package web

import (
	"bytes"
	"compress/gzip"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// maxInitialBytes is the budget for the compressed files of the first page load: about a second on a slow link.
const maxInitialBytes = 250_000

var (
	htmlRef = regexp.MustCompile(`(?:src|href)="/([^"]+)"`)
	cssRef  = regexp.MustCompile(`url\("?/?([^")]+)"?\)`)
)

func read(t *testing.T, name string) string {
	t.Helper()
	content, err := fs.ReadFile(Files(), name)
	if err != nil {
		t.Fatalf("%v: 'make web' builds the console", err)
	}
	return string(content)
}

func TestInitialLoadFitsSizeBudget(t *testing.T) {
	needed := []string{"index.html"}
	add := func(name string) {
		if !slices.Contains(needed, name) {
			needed = append(needed, name)
		}
	}
	for _, match := range htmlRef.FindAllStringSubmatch(read(t, "index.html"), -1) {
		add(match[1])
	}
	for _, name := range needed {
		if strings.HasSuffix(name, ".css") {
			for _, match := range cssRef.FindAllStringSubmatch(read(t, name), -1) {
				name := match[1]
				if !strings.Contains(name, "/") {
					name = "assets/" + name
				}
				add(strings.TrimPrefix(name, "./"))
			}
		}
	}
	total := 0
	for _, name := range needed {
		var compressed bytes.Buffer
		w, _ := gzip.NewWriterLevel(&compressed, gzip.BestCompression)
		_, _ = w.Write([]byte(read(t, name))) // writes to a buffer cannot fail
		_ = w.Close()
		t.Logf("%7d bytes  %s", compressed.Len(), name)
		total += compressed.Len()
	}
	if total > maxInitialBytes {
		t.Errorf("initial load is %d compressed bytes, want at most %d; load pages lazily with import()", total, maxInitialBytes)
	}
}

// TestIndexObeysContentSecurityPolicy checks for markup that the policy in package console blocks, which would leave
// the page blank.
func TestIndexObeysContentSecurityPolicy(t *testing.T) {
	page := read(t, "index.html")
	for name, forbidden := range map[string]string{
		"an inline script": `<script[^>]*>[^<]`, "an inline style": `<style|\sstyle=`, "an inline event handler": `\son\w+=`, "a cross-origin URL": `(?:src|href)="(?:https?:)?//`,
	} {
		if match := regexp.MustCompile(forbidden).FindString(page); match != "" {
			t.Errorf("index.html has %s: %s", name, match)
		}
	}
}
