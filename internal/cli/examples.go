package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// addExamples sets the Examples section of a command's help to these command lines, and returns the command.
func addExamples(cmd *cobra.Command, lines ...string) *cobra.Command {
	cmd.Example = "  " + strings.Join(lines, "\n  ")
	return cmd
}
