package cli

import (
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/internal/kernel"
)

// version is set by Main.
var version = ""

type versionInfo struct {
	Version  string `json:"version"`
	Commit   string `json:"commit,omitempty"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
	Numerics string `json:"numerics"`
	CPU      string `json:"cpu"`
}

func currentVersion() versionInfo {
	info := versionInfo{
		Version: version, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
		Numerics: kernel.Numerics, CPU: kernel.Class(),
	}
	if build, ok := debug.ReadBuildInfo(); ok {
		if info.Version == "" {
			info.Version = build.Main.Version
		}
		for _, setting := range build.Settings {
			if setting.Key == "vcs.revision" {
				info.Commit = setting.Value
			}
		}
	}
	return info
}

func newVersionCommand() *cobra.Command {
	var format outputFormat
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version and floating-point compatibility class",
		Long: `Print the version, the platform, the numerics class and the CPU instruction set in use.
The numerics class identifies the floating-point behavior: machines with the same class
compute bit-for-bit identical results.`,
		Example: `  weir version
  weir version -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := chooseKernels(); err != nil {
				return err
			}
			info := currentVersion()
			return format.write(cmd.OutOrStdout(), info, func(w io.Writer) error {
				_, err := fmt.Fprintf(w, "weir %s (%s, %s, numerics %s on %s)\n", info.Version, info.Platform, info.Go, info.Numerics, info.CPU)
				return err
			})
		},
	}
	addOutputFlag(cmd, &format)
	return cmd
}
