package cmdline

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/kernel"
)

// IsVerbose reports whether -v is set.
func IsVerbose(cmd *cobra.Command) bool {
	verbose, _ := cmd.Flags().GetBool("verbose") // Every command inherits the flag.
	return verbose
}

// LogLevel returns the log level that --verbose or --log-level selects.
func LogLevel(cmd *cobra.Command) string {
	if IsVerbose(cmd) {
		return "debug"
	}
	level, _ := cmd.Flags().GetString("log-level")
	return level
}

// LogFormat returns the value of --log-format.
func LogFormat(cmd *cobra.Command) string {
	format, _ := cmd.Flags().GetString("log-format") // Every command inherits the flag.
	return format
}

// NewLogger returns a logger that writes to standard error, as configured by the global flags.
func NewLogger(cmd *cobra.Command) (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(LogLevel(cmd))); err != nil {
		return nil, exitcode.Usagef("--log-level: invalid value %q; use debug, info, warn or error", LogLevel(cmd))
	}
	format := LogFormat(cmd)
	if format != "text" && format != "json" {
		return nil, exitcode.Usagef("--log-format: invalid value %q; use text or json", format)
	}
	logger := slog.New(LogHandler(os.Stderr, format, level))
	bucket.SetLogger(logger)
	return logger, nil
}

// LogHandler returns a handler that writes JSON if format is "json", and text otherwise.
func LogHandler(w io.Writer, format string, level slog.Level) slog.Handler {
	options := &slog.HandlerOptions{Level: level}
	if format == "json" {
		return slog.NewJSONHandler(w, options)
	}
	return slog.NewTextHandler(w, options)
}

// SelectKernels applies WEIR_CPU, which overrides the compute kernels that were detected for the CPU.
func SelectKernels() error {
	if class := os.Getenv("WEIR_CPU"); class != "" {
		if err := kernel.SetISA(class); err != nil {
			return exitcode.Usagef("WEIR_CPU: %w", err)
		}
	}
	return nil
}

// BuildVersion is the semantic version, such as 1.2.3. It is assigned once, by cli.Main.
var BuildVersion string

// VersionInfo is the output of 'weir version'.
type VersionInfo struct {
	Version  string `json:"version"`
	Commit   string `json:"commit,omitempty"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
	Numerics string `json:"numerics"`
	CPU      string `json:"cpu"`
	// Build is "clouds" if the binary supports Google Cloud Storage and Azure Blob Storage, and "lean" otherwise.
	Build string `json:"build"`
}

// CurrentVersion describes this binary and the compute kernels that it uses.
func CurrentVersion() VersionInfo {
	info := VersionInfo{
		Version: BuildVersion, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
		Numerics: kernel.Numerics, CPU: kernel.ISA(), Build: bucket.Build,
	}
	if build, ok := debug.ReadBuildInfo(); ok {
		info.Version, info.Commit = describeBuild(info.Version, build)
	}
	return info
}

// describeBuild returns the version and the commit of a build. Unless the commit is tagged with the version, the commit
// is appended to the version as build metadata, so that different builds in a cluster can be told apart.
func describeBuild(version string, build *debug.BuildInfo) (described, commit string) {
	settings := make(map[string]string)
	for _, setting := range build.Settings {
		settings[setting.Key] = setting.Value
	}
	commit = settings["vcs.revision"]
	if commit == "" || build.Main.Version == "v"+version {
		return version, commit
	}
	described = fmt.Sprintf("%s+%.8s", version, commit)
	if settings["vcs.modified"] == "true" {
		described += ".dirty"
	}
	return described, commit
}
