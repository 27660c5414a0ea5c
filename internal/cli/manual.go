package cli

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
)

func newManualCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "manual DIR",
		Short: "Generate man pages",
		Long: `Write a man page for every command to DIR. If DIR is the man1 subdirectory of a directory
in $MANPATH, 'man weir-submit' shows the page for 'weir submit'.`,
		Example: `  weir manual ~/.local/share/man/man1`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return err
			}
			root := cmd.Root()
			root.DisableAutoGenTag = true
			if err := doc.GenManTree(root, &doc.GenManHeader{Title: "WEIR", Section: "1", Source: "weir " + currentVersion().Version}, args[0]); err != nil {
				return err
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "wrote man pages to %s; view them with: man %s/weir.1\n", args[0], args[0])
			return err
		},
	}
}
