package clockshift

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// With the argument "report", the test binary prints both of its clocks for each line of input.
func TestMain(m *testing.M) {
	if len(os.Args) != 2 || os.Args[1] != "report" {
		os.Exit(m.Run())
	}
	started := time.Now()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		now := time.Now()
		fmt.Println(now.Unix(), int64(now.Sub(started)))
	}
}

func TestOnlyTheWallClockOfOneProcessMoves(t *testing.T) {
	const month = 30 * 24 * time.Hour
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	self, err := os.Executable()
	check(err)
	program, err := Copy(self, filepath.Join(t.TempDir(), "shifted"), month)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	check(err)
	child := exec.Command(program.Path, "report")
	input, err := child.StdinPipe()
	check(err)
	output, err := child.StdoutPipe()
	check(err)
	check(child.Start())
	defer func() { check(errors.Join(input.Close(), child.Wait())) }()

	wantOffset := func(want time.Duration) {
		t.Helper()
		_, err := fmt.Fprintln(input)
		check(err)
		var seconds int64
		var uptime time.Duration
		_, err = fmt.Fscanln(output, &seconds, &uptime)
		check(err)
		if got := time.Until(time.Unix(seconds, 0)); (got-want).Abs() > time.Hour || uptime.Abs() > time.Hour {
			t.Errorf("offset %v and uptime %v, want offset %v", got, uptime, want)
		}
	}
	wantOffset(month)
	for _, offset := range []time.Duration{-month, 0} {
		check(program.Shift(child.Process.Pid, offset))
		wantOffset(offset)
	}
	if program.Shift(os.Getpid(), month) == nil {
		t.Error("a process of another file was accepted")
	}
}
