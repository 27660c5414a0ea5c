package cli

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"github.com/spf13/cobra"
)

// hideJoinToken overwrites the token of --join in this process's command line, which every user of the machine can read.
func hideJoinToken(cmd *cobra.Command) error {
	flag := cmd.Flags().Lookup("join")
	if flag == nil || !flag.Changed {
		return nil
	}
	value := strings.Clone(flag.Value.String()) // The flag's value shares its memory with the argument.
	token, _, found := strings.Cut(value, "@")
	if !found {
		return nil // It lists coordinators only.
	}
	for _, argument := range os.Args[1:] {
		if at := strings.Index(argument, value); at >= 0 {
			// The strings of os.Args point into the memory from which the kernel reads the command line.
			memory := unsafe.Slice(unsafe.StringData(argument), len(argument))
			copy(memory[at:], strings.Repeat("x", len(token)))
		}
	}
	return flag.Value.Set(value)
}

// cancelOnUnlock returns a context that ends, at the latest, when nobody has held the lock on the file that WEIR_WHILE_LOCKED names for as long as
// WEIR_UNLOCKED_FOR says. So nothing of a development cluster outlives it, whatever it died from, and a gateway whose agent never comes back
// does not run for ever.
func cancelOnUnlock(ctx context.Context) context.Context {
	path := os.Getenv("WEIR_WHILE_LOCKED")
	if path == "" {
		return ctx
	}
	patience, _ := time.ParseDuration(os.Getenv("WEIR_UNLOCKED_FOR")) // none by default
	ctx, end := context.WithCancelCause(ctx)
	go func() { end(awaitUnlocked(path, patience)) }() // waits for as long as the process lives
	return ctx
}

// awaitUnlocked returns when the lock on a file has been free for some time, or the file is gone, and says so.
func awaitUnlocked(path string, patience time.Duration) error {
	const looks = 100 // within patience
	for free := 0; ; free++ {
		file, err := os.Open(path)
		if err != nil {
			return fmt.Errorf("WEIR_WHILE_LOCKED: %w", err)
		}
		for err = syscall.EINTR; err == syscall.EINTR; {
			err = syscall.Flock(int(file.Fd()), syscall.LOCK_SH|syscall.LOCK_NB)
			if err == syscall.EWOULDBLOCK { // somebody has it
				free = 0
				err = syscall.Flock(int(file.Fd()), syscall.LOCK_SH)
			}
		}
		_ = file.Close() // gives the lock back at once
		if free >= looks || patience == 0 {
			return fmt.Errorf("the lock on %s was released", path)
		}
		time.Sleep(patience / looks)
	}
}
