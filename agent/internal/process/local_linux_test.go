package process

import (
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/test/hang"
)

func TestSharedMemoryIsReportedWithoutACgroup(t *testing.T) {
	const size = 128 << 20 // far more than the private memory of this process
	mapped, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANON)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(mapped)
	clear(mapped)
	stop := make(chan struct{})
	deadline := time.AfterFunc(hang.Timeout, func() { close(stop) })
	c := &child{identity: Identify(os.Getpid()), usage: usageReporter{observe: func(u Usage) {
		if u.MemoryBytes < size {
			t.Errorf("reported %d bytes, want at least %d", u.MemoryBytes, size)
		}
		if deadline.Stop() {
			close(stop)
		}
	}}}
	if peak := c.watchMemory(stop).peak; peak < size {
		t.Errorf("the peak is %d bytes, want at least %d", peak, size)
	}
}

func TestPagesThatForksShareCountOnce(t *testing.T) {
	// The shell holds 20 MB, which its three subshells inherit. It closes its output when they have all started.
	const script = `text=$(head -c 20000000 /dev/zero | tr '\0' x); for i in 1 2 3; do (sleep 600; :) >&- & done; exec >&-; wait`
	shell := exec.Command("sh", "-c", script)
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	output, err := shell.StdoutPipe()
	if err == nil {
		err = shell.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer shell.Wait()
	defer unix.Kill(-shell.Process.Pid, unix.SIGKILL)
	if _, err := io.ReadAll(output); err != nil {
		t.Fatal(err)
	}
	watch := func(limit uint64) memoryUse {
		stop := make(chan struct{})
		stopOnce := sync.OnceFunc(func() { close(stop) }) // The decision to kill follows the report of a sample.
		c := &child{command: shell, usage: usageReporter{observe: func(Usage) { stopOnce() }}}
		c.memory.Store(limit)
		return c.watchMemory(stop)
	}
	one := privateMemory(statm(shell.Process.Pid))
	if use := watch(2 * one); use.attributed || use.peak < 3*one {
		t.Errorf("with twice the memory of one process: %+v; want no kill, although the processes add up to more", use)
	}
	if use := watch(one / 2); !use.oomKilled || !use.attributed {
		t.Errorf("with half the memory of one process: %+v; want a kill", use)
	}
}
