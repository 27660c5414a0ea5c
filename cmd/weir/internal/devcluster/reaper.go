package devcluster

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/weir-ml/weir/agent"
	"github.com/weir-ml/weir/internal/wait"
)

// The reaper is a process that cleans up if the supervisor is killed. The parent-death signal and the lock on the data
// directory are not enough: a paused process acts on neither, a shutdown can hang, and no process supervises the
// descendants of a command whose agent has died. The reaper finds processes through /proc, so it runs only on Linux.

const (
	// ReapCommand is the hidden weir command that calls Reap.
	ReapCommand = "reap"
	// reaperLockFile is locked while the reaper runs. The next cluster in the directory waits for the lock, because the
	// old reaper would kill the new cluster's processes too.
	reaperLockFile = "reaper.lock"
	// reapGrace is how long processes may take to shut down after the supervisor has died.
	reapGrace = 5 * time.Second
	// killTimeout limits the wait for killed processes, which cannot exit during uninterruptible I/O.
	killTimeout = 3 * time.Second
	// reaperTimeout limits the wait for the reaper of an earlier cluster.
	reaperTimeout = time.Minute
)

// startReaper starts the reaper of the cluster in a directory. The returned function ends it without any cleanup.
func startReaper(directory, temporary string) (stop func(), err error) {
	if runtime.GOOS != "linux" {
		return func() {}, nil
	}
	lock, err := os.OpenFile(filepath.Join(directory, reaperLockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	defer lock.Close() // The reaper's copy keeps the lock.
	if err := wait.Flock(lock, reaperTimeout); err != nil {
		return nil, fmt.Errorf("wait for 'weir %s' to stop the previous cluster in %s: %w", ReapCommand, directory, err)
	}
	executable, err := os.Executable()
	if err != nil {
		return nil, err
	}
	command := exec.Command(executable, ReapCommand, "--", directory, temporary)
	command.ExtraFiles = []*os.File{lock}
	command.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Signals to the supervisor's process group must not reach the reaper.
	// The command holds the pipe open until Wait returns or this process dies.
	if _, err := command.StdinPipe(); err != nil {
		return nil, err
	}
	if err := command.Start(); err != nil {
		return nil, err
	}
	return func() {
		_ = command.Process.Kill() // An error means that it has already exited.
		_ = command.Wait()         // reports the signal
	}, nil
}

// Reap waits until the pipe from the supervisor is closed, and then ends the processes of the cluster in a directory. If
// temporary is not empty, Reap also deletes the directory at that path.
func Reap(supervisor io.Reader, directory, temporary string) error {
	if _, err := io.Copy(io.Discard, supervisor); err != nil {
		return err
	}
	endProcesses(directory, reapGrace)
	agent.KillAbandoned()
	return os.RemoveAll(temporary)
}

// KillLeftovers kills the remaining processes of a stopped cluster, given the absolute path of its data directory.
func KillLeftovers(directory string) { endProcesses(directory, 0) }

// endProcesses resumes the processes of a cluster so that they can shut down, and kills those that are left after the
// grace period. It scans repeatedly, because processes may fork or be paused in the meantime.
func endProcesses(directory string, grace time.Duration) {
	finder := newProcessFinder(directory)
	for start := time.Now(); time.Since(start) < grace+killTimeout; time.Sleep(50 * time.Millisecond) {
		pids := finder.find()
		if len(pids) == 0 {
			return
		}
		signal := syscall.SIGCONT
		if time.Since(start) >= grace {
			signal = syscall.SIGKILL
		}
		for _, pid := range pids {
			_ = syscall.Kill(pid, signal) // The next scan finds it again if it is still running.
		}
	}
}

// processFinder finds the processes of a cluster. These are the processes that have the cluster's directory in an
// environment variable set by Weir, plus their descendants and the members of their process groups.
type processFinder struct {
	variable *regexp.Regexp
	// known holds the start times of the processes found so far, by PID. They stay known after their parents exit, and
	// the start time distinguishes a reused PID.
	known map[int]string
}

func newProcessFinder(directory string) *processFinder {
	resolved, _ := filepath.EvalSymlinks(directory) // empty if the directory is gone
	quote := func(path string) string { return regexp.QuoteMeta(strings.ToValidUTF8(path, "\uFFFD")) }
	either := "(" + quote(directory) + "|" + quote(cmp.Or(resolved, directory)) + ")"
	// Weir's own processes have WEIR_WHILE_LOCKED, and users' commands have WEIR_OUTPUTS.
	pattern := `(^|\x00)(WEIR_WHILE_LOCKED=` + either + "/" + quote(lockFile) + `\x00|WEIR_OUTPUTS=` + either + `/agent\d*/)`
	return &processFinder{variable: regexp.MustCompile(pattern), known: make(map[int]string)}
}

// find returns the PIDs of the cluster's processes, without zombies.
func (f *processFinder) find() (pids []int) {
	type process struct {
		parent, group int
		start         string
	}
	running := make(map[int]process)
	entries, _ := os.ReadDir("/proc") // missing on macOS
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		// The reads fail if the process has exited, and the second one also if it belongs to another user.
		stat, _ := os.ReadFile("/proc/" + entry.Name() + "/stat")
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:])) // from field 3 of proc_pid_stat(5)
		if len(fields) < 20 || fields[0] == "Z" {
			continue
		}
		p := process{start: fields[19]}
		p.parent, _ = strconv.Atoi(fields[1]) // The kernel writes numbers.
		p.group, _ = strconv.Atoi(fields[2])
		running[pid] = p
		if environment, _ := os.ReadFile("/proc/" + entry.Name() + "/environ"); f.variable.Match(environment) {
			f.known[pid] = p.start
		}
	}
	isMember := func(pid int) bool {
		p, ok := running[pid]
		return ok && f.known[pid] == p.start
	}
	for grown := true; grown; {
		grown = false
		for pid, p := range running {
			if !isMember(pid) && (isMember(p.parent) || isMember(p.group)) {
				f.known[pid], grown = p.start, true
			}
		}
	}
	for pid := range running {
		if isMember(pid) {
			pids = append(pids, pid)
		}
	}
	return pids
}
