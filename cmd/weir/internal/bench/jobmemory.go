package bench

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// sharedKind is the kind under which a jobMemory lists the files of shared memory.
const sharedKind = "shared"

// jobMemory is the memory of a job in bytes, by kind of process.
type jobMemory map[string]int64

func (m jobMemory) total() (sum int64) {
	for _, size := range m {
		sum += size
	}
	return sum
}

// jobProcesses returns the kind of each descendant of a process, except for the daemons of a cluster. The kind is the
// subcommand of Weir, or "python".
func jobProcesses(root int) map[int]string {
	kinds := make(map[int]string)
	for _, pid := range processTree(root)[1:] {
		switch subcommand := subcommandOf(pid); subcommand {
		case "", "dev", "coordinator", "agent", "gateway":
		case "worker", "ps":
			kinds[pid] = subcommand
		default:
			kinds[pid] = "python"
		}
	}
	return kinds
}

// subcommandOf returns the first argument of a process. It is empty if there is none, or if the process has exited.
func subcommandOf(pid int) string {
	line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // empty if the process has exited
	_, arguments, _ := strings.Cut(string(line), "\x00")
	first, _, _ := strings.Cut(arguments, "\x00")
	return first
}

// measureMemory returns the summed proportional set size (PSS) of processes. PSS omits the unmapped pages of a shared
// memory file. Each open shared memory file is therefore counted separately: once, at its allocated size, under
// sharedKind.
func measureMemory(kinds map[int]string) jobMemory {
	memory, open := make(jobMemory), make(map[string]bool) // by path and inode
	for pid := range kinds {
		links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
		for _, link := range links {
			var file syscall.Stat_t
			target, _ := os.Readlink(link) // empty if it was closed
			if !isSharedMemory(target) || syscall.Stat(link, &file) != nil {
				continue
			}
			if key := fmt.Sprint(strings.Fields(target)[0], " ", file.Ino); !open[key] {
				open[key] = true
				memory[sharedKind] += 512 * file.Blocks
			}
		}
	}
	for pid, kind := range kinds {
		content, _ := os.ReadFile(fmt.Sprintf("/proc/%d/smaps", pid)) // empty if the process has exited
		counted, owner := "Pss:", kind
		for line := range strings.Lines(string(content)) {
			if size, found := strings.CutPrefix(line, counted); found {
				kibibytes, _ := strconv.ParseInt(strings.Trim(size, " kB\n"), 10, 64) // The kernel prints a number.
				memory[owner] += kibibytes << 10
			} else if line[0] < 'A' || line[0] > 'Z' { // The line starts a mapping: range, mode, offset, device, inode, path.
				counted, owner = "Pss:", kind
				if fields := strings.Fields(line); len(fields) > 5 && open[fields[5]+" "+fields[4]] {
					counted = "Anonymous:" // the pages that a private mapping has copied
				} else if len(fields) > 5 && isSharedMemory(fields[5]) && strings.HasSuffix(fields[1], "s") {
					owner = sharedKind
				}
			}
		}
	}
	return memory
}

func isSharedMemory(path string) bool {
	return strings.HasPrefix(path, "/memfd:") || strings.HasPrefix(path, "/dev/shm/")
}

// peakDuring returns the peak memory of the job's processes, which are descendants of this one, while f runs. Each sample
// walks all page tables, so slower samples are followed by longer pauses, which limits sampling to 5% of a CPU.
func peakDuring(f func() error) (peak jobMemory, err error) {
	done := make(chan error, 1)
	go func() { done <- f() }()
	for {
		began := time.Now()
		if memory := measureMemory(jobProcesses(os.Getpid())); memory.total() > peak.total() {
			peak = memory
		}
		select {
		case err := <-done:
			return peak, err
		case <-time.After(max(19*time.Since(began), 50*time.Millisecond)):
		}
	}
}
