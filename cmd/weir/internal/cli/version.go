package cli

import (
	"io"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
)

func newVersionCommand() *cobra.Command {
	var format output.Format
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version and floating-point compatibility class",
		Long: `Print the version, the platform, the numerics class and the CPU instruction set in use.
The numerics class identifies the floating-point behavior: machines with the same class
compute bit-for-bit identical results. The build is "clouds" if it supports Google Cloud
Storage and Azure Blob Storage, and "lean" otherwise.`,
		Example: `  weir version
  weir version -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cmdline.SelectKernels(); err != nil {
				return err
			}
			info := cmdline.CurrentVersion()
			return format.Write(cmd.OutOrStdout(), info, func(w io.Writer) error {
				return output.Printf(w, "weir %s (%s, %s, %s build, numerics %s on %s)\n",
					info.Version, info.Platform, info.Go, info.Build, info.Numerics, info.CPU)
			})
		},
	}
	output.AddFlag(cmd, &format)
	return cmd
}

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
			header := &doc.GenManHeader{Title: "WEIR", Section: "1", Source: "weir " + cmdline.CurrentVersion().Version}
			if err := doc.GenManTree(root, header, args[0]); err != nil {
				return err
			}
			return output.Printf(cmd.OutOrStdout(), "wrote man pages to %s; view them with: man %s/weir.1\n", args[0], args[0])
		},
	}
}
