package shm

import "unsafe"

// Offset returns the offset of part within the memory. ok is false if part is not within it.
func (m *Memory) Offset(part []byte) (offset int, ok bool) {
	if m == nil || len(part) == 0 || len(m.bytes) == 0 {
		return 0, false
	}
	base := uintptr(unsafe.Pointer(&m.bytes[0]))
	addr := uintptr(unsafe.Pointer(&part[0]))
	if addr < base || addr-base+uintptr(len(part)) > uintptr(len(m.bytes)) {
		return 0, false
	}
	return int(addr - base), true
}
