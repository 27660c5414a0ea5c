//go:build linux || darwin

package cache

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestPageAlignedRangesCanBePrefetched(t *testing.T) {
	page := os.Getpagesize()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, bytes.Repeat([]byte{1}, 3*page), 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	content, err := mapFile(file)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := unmap(content); err != nil {
			t.Error(err)
		}
	}()
	for _, part := range [][2]int{{0, 1}, {page + 5, 2*page + 1}, {2 * page, 3 * page}} {
		memory := content[part[0]:part[1]]
		pages := pageAligned(memory)
		if len(pages) != part[1]-part[0]/page*page {
			t.Errorf("%d bytes for %v", len(pages), part)
		}
		if err := unix.Madvise(pages, unix.MADV_WILLNEED); err != nil {
			t.Errorf("%v: %v", part, err)
		}
	}
}
