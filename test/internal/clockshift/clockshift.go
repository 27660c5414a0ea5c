// Package clockshift shifts the wall clock of single Go processes in tests. The machine's clock, the monotonic clock and the
// times of files stay as they are.
//
// Go reads the clock without the C library, so preloading a library has no effect. Copy therefore writes a copy of a program
// whose time.now adds an offset, and Program.Shift changes that offset in a running process. This needs no support from the
// program, so it also works for released binaries. It requires linux/amd64.
package clockshift

import (
	"bytes"
	"debug/elf"
	"debug/gosym"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"
)

// Program is an executable whose wall clock can be shifted.
type Program struct {
	// Path is the file to execute.
	Path string
	// offsetAddress is the virtual address of the offset, a 64-bit number of seconds.
	offsetAddress uint64
}

// Copy writes the Go program source to the new file target. Its processes start with a wall clock that is shifted by offset,
// in whole seconds. On other platforms, the error wraps errors.ErrUnsupported.
func Copy(source, target string, offset time.Duration) (*Program, error) {
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		return nil, fmt.Errorf("clockshift: %w on %s/%s", errors.ErrUnsupported, runtime.GOOS, runtime.GOARCH)
	}
	image, err := os.ReadFile(source)
	if err != nil {
		return nil, err
	}
	code, address, err := findFunction(image, "time.now")
	if err != nil {
		return nil, fmt.Errorf("clockshift: %s: %w", source, err)
	}
	position, err := addOffset(code, offset)
	if err != nil {
		return nil, fmt.Errorf("clockshift: %s: %w", source, err)
	}
	if err := os.WriteFile(target, image, 0o755); err != nil {
		return nil, err
	}
	return &Program{Path: target, offsetAddress: address + uint64(position)}, nil
}

// Shift sets the offset of one process of the program from the machine's clock; 0 corrects its clock. The caller must have
// started the process. Its children, and later processes, have the offset that was passed to Copy.
func (p *Program) Shift(pid int, offset time.Duration) error {
	want, err := os.Stat(p.Path)
	if err != nil {
		return err
	}
	if got, err := os.Stat(fmt.Sprintf("/proc/%d/exe", pid)); err != nil || !os.SameFile(got, want) {
		return fmt.Errorf("clockshift: process %d does not run %s", pid, p.Path)
	}
	memory, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = memory.WriteAt(encode(offset), int64(p.offsetAddress))
	return errors.Join(err, memory.Close())
}

func encode(offset time.Duration) []byte {
	return binary.LittleEndian.AppendUint64(nil, uint64(offset/time.Second))
}

// findFunction returns the part of image that holds a function, and its virtual address. It uses the runtime's own table,
// which stripped programs have too.
func findFunction(image []byte, name string) (code []byte, address uint64, err error) {
	file, err := elf.NewFile(bytes.NewReader(image))
	if err != nil {
		return nil, 0, err
	}
	text, lines := file.Section(".text"), file.Section(".gopclntab")
	if file.Type != elf.ET_EXEC || text == nil || lines == nil {
		return nil, 0, errors.New("not a Go program with fixed addresses")
	}
	content, err := lines.Data()
	if err != nil {
		return nil, 0, err
	}
	table, err := gosym.NewTable(nil, gosym.NewLineTable(content, text.Addr))
	if err != nil {
		return nil, 0, err
	}
	function := table.LookupFunc(name)
	if function == nil {
		return nil, 0, fmt.Errorf("function %s not found", name)
	}
	start := text.Offset + function.Entry - text.Addr
	return image[start : start+function.End-function.Entry], function.Entry, nil
}

// addOffset rewrites time.now, which returns the seconds in AX, and returns the position of the offset in code. The new
// instructions replace the return and the system calls after it, which only a kernel without a vDSO needs.
func addOffset(code []byte, offset time.Duration) (position int, err error) {
	const (
		ret               = "\xc3"                 // RET
		loadSyscallNumber = "\xb8\xe4\x00\x00\x00" // MOVL $SYS_clock_gettime, AX
		addFromMemory     = "\x48\x03\x05"         // ADDQ distance(IP), AX; a 32-bit distance follows
		wordBytes         = 8
	)
	start := bytes.Index(code, []byte(ret+loadSyscallNumber))
	afterAdd := start + len(addFromMemory) + 4
	position = (afterAdd + len(ret) + wordBytes - 1) / wordBytes * wordBytes
	if start < 0 || position+wordBytes > len(code) {
		return 0, errors.New("time.now has an unknown form; adapt addOffset to this version of Go")
	}
	patch := binary.LittleEndian.AppendUint32([]byte(addFromMemory), uint32(position-afterAdd))
	copy(code[start:], append(patch, ret...))
	copy(code[position:], encode(offset))
	return position, nil
}
