package cli

import (
	"os"
	"strings"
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
