package program

import "golang.org/x/sys/unix"

// discard frees the pages of shared memory whose content is no longer needed. The memory must start at a page boundary.
func discard(memory []byte) {
	_ = unix.Madvise(memory, unix.MADV_REMOVE) // After a failure, the pages are freed with the program.
}
