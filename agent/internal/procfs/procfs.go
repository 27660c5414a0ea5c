// Package procfs reads the small text files of /proc, /sys and similar directories. Most functions take an fs.FS, so that
// tests can supply the files.
package procfs

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
)

// Read returns the trimmed contents of a small file, or "" if it cannot be read.
func Read(root fs.FS, name string) string {
	content, _ := fs.ReadFile(root, name)
	return string(bytes.TrimSpace(content))
}

// ErrInvalid is wrapped by the errors for a value that is present, but is not a number.
var ErrInvalid = errors.New("invalid number")

// Number parses text, which was read from file, as an unsigned decimal number.
func Number(file, text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s: %w %q", file, ErrInvalid, text)
	}
	return n, nil
}

// Field returns the number that follows name in a file of "name number" lines.
func Field(root fs.FS, file, name string) (uint64, error) {
	content, err := fs.ReadFile(root, file)
	if err != nil {
		return 0, err
	}
	for scanner := bufio.NewScanner(bytes.NewReader(content)); scanner.Scan(); {
		if fields := strings.Fields(scanner.Text()); len(fields) >= 2 && fields[0] == name {
			return Number(file, fields[1])
		}
	}
	return 0, fmt.Errorf("%s has no line %s", file, name)
}

// Children returns the child processes of a process. It returns nil after the process exits, and on systems without /proc.
func Children(pid int) (children []int) {
	dir := "/proc/" + strconv.Itoa(pid) + "/task/" // The kernel lists children per thread.
	threads, _ := os.ReadDir(dir)
	for _, thread := range threads {
		list, _ := os.ReadFile(dir + thread.Name() + "/children")
		for field := range bytes.FieldsSeq(list) {
			if child, err := strconv.Atoi(string(field)); err == nil {
				children = append(children, child)
			}
		}
	}
	return children
}
