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
		return nil // The value lists coordinators and has no token.
	}
	for _, argument := range os.Args[1:] {
		if index := strings.Index(argument, value); index >= 0 {
			// The strings of os.Args point into the memory from which the kernel reads the command line.
			memory := unsafe.Slice(unsafe.StringData(argument), len(argument))
			copy(memory[index:], strings.Repeat("x", len(token)))
		}
	}
	return flag.Value.Set(value)
}

// cancelOnUnlock returns a context that is canceled when the file $WEIR_WHILE_LOCKED has been unlocked for the duration
// $WEIR_UNLOCKED_FOR. This keeps the processes of a development cluster from outliving their supervisor, however it
// dies, and stops a gateway whose agent never returns.
func cancelOnUnlock(ctx context.Context) context.Context {
	path := os.Getenv("WEIR_WHILE_LOCKED")
	if path == "" {
		return ctx
	}
	grace, _ := time.ParseDuration(os.Getenv("WEIR_UNLOCKED_FOR")) // zero by default
	ctx, cancel := context.WithCancelCause(ctx)
	go func() { cancel(awaitUnlocked(path, grace)) }() // may block until the process exits
	return ctx
}

// awaitUnlocked blocks until the file has been unlocked for the grace period or cannot be opened, and returns the
// reason.
func awaitUnlocked(path string, grace time.Duration) error {
	const polls = 100 // per grace period
	for unlockedPolls := 0; ; unlockedPolls++ {
		file, err := os.Open(path)
		if err != nil {
			return fmt.Errorf("WEIR_WHILE_LOCKED: %w", err)
		}
		for err = syscall.EINTR; err == syscall.EINTR; {
			err = syscall.Flock(int(file.Fd()), syscall.LOCK_SH|syscall.LOCK_NB)
			if err == syscall.EWOULDBLOCK { // Another process holds the lock: reset the count and wait.
				unlockedPolls = 0
				err = syscall.Flock(int(file.Fd()), syscall.LOCK_SH)
			}
		}
		_ = file.Close() // releases the lock
		if unlockedPolls >= polls || grace == 0 {
			return fmt.Errorf("the lock on %s was released", path)
		}
		time.Sleep(grace / polls)
	}
}
