package raw

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// PreferHugePages asks for transparent huge pages under a large slice that is read at random. They spare most of its TLB
// misses and page faults.
func PreferHugePages[T any](values []T) {
	const hugePage = 2 << 20
	var value T
	memory := unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(values))), int(unsafe.Sizeof(value))*len(values))
	if len(memory) < 2*hugePage {
		return
	}
	toNextPage := -uintptr(unsafe.Pointer(&memory[0])) % uintptr(unix.Getpagesize())
	_ = unix.Madvise(memory[toNextPage:], unix.MADV_HUGEPAGE) // It is only a hint.
}
