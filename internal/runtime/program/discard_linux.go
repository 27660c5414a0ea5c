package program

import "golang.org/x/sys/unix"

// discard frees the pages of shared memory whose content is no longer needed. It must start at a page.
func discard(memory []byte) {
	_ = unix.Madvise(memory, unix.MADV_REMOVE) // After a failure, they are freed with the program.
}
