package process

import (
	"os"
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
