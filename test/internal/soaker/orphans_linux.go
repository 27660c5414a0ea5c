package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// adoptOrphans makes this process the parent of any descendant whose own parent exits.
func adoptOrphans() error { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// children returns the command lines of this process's children, by process id.
func children() map[int]string {
	found := make(map[int]string)
	parentLine := fmt.Appendf(nil, "\nPPid:\t%d\n", os.Getpid())
	dirs, _ := filepath.Glob("/proc/[0-9]*") // The pattern is valid.
	for _, dir := range dirs {
		// A process that exits meanwhile has no files.
		status, _ := os.ReadFile(filepath.Join(dir, "status"))
		if pid, err := strconv.Atoi(filepath.Base(dir)); err == nil && bytes.Contains(status, parentLine) {
			commandLine, _ := os.ReadFile(filepath.Join(dir, "cmdline"))
			found[pid] = string(bytes.ReplaceAll(commandLine, []byte{0}, []byte{' '}))
		}
	}
	return found
}
