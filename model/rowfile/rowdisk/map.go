package rowdisk

import (
	"os"

	"golang.org/x/sys/unix"
)

// Map maps a file that is not empty into memory, read-only. The mapping stays valid until Unmap, even if the file is
// closed or removed. The kernel can reclaim its pages at any time.
func Map(file *os.File) ([]byte, error) {
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	content, err := unix.Mmap(int(file.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil, &os.PathError{Op: "map", Path: file.Name(), Err: err}
	}
	return content, nil
}

// Unmap releases the result of Map. No File that refers to the mapping may be used afterward.
func Unmap(content []byte) error { return unix.Munmap(content) }

// Scratch returns a new file in dir that has no name, so that it does not outlive the process.
func Scratch(dir string) (*os.File, error) {
	file, err := os.CreateTemp(dir, "rows-*")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil {
		_ = file.Close() // It is empty.
		return nil, err
	}
	return file, nil
}
