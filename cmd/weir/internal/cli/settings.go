package cli

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
)

// Every flag can also be set by an environment variable or the configuration file. The order of precedence is command
// line, environment, file, default.

// settingsPath returns $WEIR_CONFIG, or a file in the user's configuration directory.
func settingsPath() (string, error) {
	if path := os.Getenv("WEIR_CONFIG"); path != "" {
		return path, nil
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, "weir", "config.yaml"), nil
}

// settingsFile maps commands ("dev", "run logs") to their flags.
type settingsFile struct {
	path   string
	values map[string]map[string]any
}

func readSettings() (settingsFile, error) {
	path, err := settingsPath()
	if err != nil {
		return settingsFile{}, nil // There is no file without a home directory.
	}
	file := settingsFile{path: path}
	if os.Getenv("WEIR_CONFIG") == "" && login.IsAbsent(path) {
		return file, nil
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return file, exitcode.Wrap(exitcode.Usage, err)
	}
	if err := yaml.UnmarshalWithOptions(content, &file.values, yaml.Strict()); err != nil {
		return file, exitcode.Usagef("%s: %s", path, yaml.FormatError(err, false, true))
	}
	return file, nil
}

// commandName returns the command's path without the leading "weir".
func commandName(cmd *cobra.Command) string {
	_, name, _ := strings.Cut(cmd.CommandPath(), " ")
	return name
}

// flagVariable names the environment variable of a flag: "--serve-port" of "weir dev" is WEIR_DEV_SERVE_PORT.
func flagVariable(cmd *cobra.Command, flag string) string {
	return "WEIR_" + strings.ToUpper(strings.NewReplacer(" ", "_", "-", "_").Replace(commandName(cmd)+" "+flag))
}

// lookup finds a value for a flag in the environment or the file. origin is where it was found, or "".
func (f settingsFile) lookup(cmd *cobra.Command, flag *pflag.Flag) (values []string, origin string) {
	if origin := flagVariable(cmd, flag.Name); os.Getenv(origin) != "" {
		return []string{os.Getenv(origin)}, origin
	}
	value, ok := f.values[commandName(cmd)][flag.Name]
	if !ok {
		return nil, ""
	}
	list, ok := value.([]any)
	if !ok {
		list = []any{value}
	}
	for _, item := range list {
		values = append(values, fmt.Sprint(item))
	}
	return values, f.path
}

// applySettings sets the flags that are not on the command line from the environment and the configuration file.
func applySettings(cmd *cobra.Command) error {
	file, err := readSettings()
	if err != nil {
		return err
	}
	if err := file.validate(cmd.Root()); err != nil {
		return err
	}
	for synonym := range flagSynonyms { // To ignore one could give a token more roles than its creator has asked for.
		if flag, variable := flagMeantBy(cmd, synonym), flagVariable(cmd, synonym); flag != "" && os.Getenv(variable) != "" {
			return exitcode.Usagef("%s: '%s' has no flag --%s; set %s instead", variable, cmd.CommandPath(), synonym, flagVariable(cmd, flag))
		}
	}
	var firstErr error
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		if flag.Changed || flag.Name == "help" || firstErr != nil {
			return
		}
		values, origin := file.lookup(cmd, flag)
		for _, value := range values {
			if err := cmd.Flags().Set(flag.Name, value); err != nil {
				firstErr = exitcode.Usagef("%s: %w", origin, err)
			}
		}
	})
	return firstErr
}

// validate rejects unknown commands and flags in the file.
func (f settingsFile) validate(root *cobra.Command) error {
	for name, flags := range f.values {
		cmd, rest, err := root.Find(strings.Fields(name))
		if err != nil || len(rest) > 0 || cmd == root {
			return exitcode.Usagef("%s: unknown command %q", f.path, name)
		}
		for flag := range flags {
			if cmd.Flags().Lookup(flag) == nil {
				return exitcode.Usagef("%s: 'weir %s' has no flag --%s", f.path, name, flag)
			}
		}
	}
	return nil
}

// effectiveSetting is a row of 'weir config'.
type effectiveSetting struct {
	Command string `json:"command"`
	Flag    string `json:"flag"`
	Value   string `json:"value"`
	Origin  string `json:"origin"`
}

func newConfigCommand() *cobra.Command {
	var opts configPrintOptions
	show := &cobra.Command{
		Use:   "print [COMMAND...]",
		Short: "Print the flags set by environment variables and the config file",
		Long: `Print each flag that is set by a WEIR_* environment variable or the configuration file,
with its value and its source. If you specify a command, only its flags are printed.`,
		Example: `  weir config print
  weir config print dev --effective`,
		Args: cobra.ArbitraryArgs,
		RunE: opts.run,
	}
	show.Flags().BoolVar(&opts.effective, "effective", false, "also show flags that have their default value")
	output.AddFlag(show, &opts.format)
	group := cmdline.NewGroup("config", "Show configuration from the environment and the config file", show)
	group.Long = `Show configuration from environment variables and the configuration file.

Every flag takes its value from the first of these sources that sets it:

  1. The command line: 'weir dev --port 7070'
  2. An environment variable: WEIR_DEV_PORT=7070
  3. The file $WEIR_CONFIG, by default ~/.config/weir/config.yaml:
       dev:
         port: 7070
  4. The flag's default`
	return group
}

type configPrintOptions struct {
	format    output.Format
	effective bool
}

func (opts *configPrintOptions) run(cmd *cobra.Command, args []string) error {
	file, err := readSettings()
	if err != nil {
		return err
	}
	settings := file.effective(cmd.Root(), strings.Join(args, " "), opts.effective)
	return opts.format.Write(cmd.OutOrStdout(), settings, func(w io.Writer) error {
		rows := [][]string{{"COMMAND", "FLAG", "VALUE", "ORIGIN"}}
		for _, s := range settings {
			rows = append(rows, []string{s.Command, "--" + s.Flag, s.Value, s.Origin})
		}
		if len(rows) == 1 {
			return output.Printf(w, "no flags are set in the environment or in %s; use --effective to show the defaults\n", file.path)
		}
		return output.Table(w, rows)
	})
}

func (f settingsFile) effective(root *cobra.Command, onlyCommand string, withDefaults bool) []effectiveSetting {
	settings := []effectiveSetting{}
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		name := commandName(cmd)
		cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
			if flag.Name == "help" || (onlyCommand != "" && name != onlyCommand) {
				return
			}
			values, origin := f.lookup(cmd, flag)
			switch {
			case origin != "":
				settings = append(settings, effectiveSetting{name, flag.Name, strings.Join(values, " "), origin})
			case withDefaults:
				settings = append(settings, effectiveSetting{name, flag.Name, flag.DefValue, "default"})
			}
		})
		for _, child := range commandsByName(cmd) {
			if !slices.Contains([]string{"help", "completion"}, child.Name()) {
				visit(child)
			}
		}
	}
	for _, child := range commandsByName(root) {
		visit(child)
	}
	return settings
}

// commandsByName returns the subcommands of cmd in alphabetical order.
func commandsByName(cmd *cobra.Command) []*cobra.Command {
	return slices.SortedFunc(slices.Values(cmd.Commands()), func(a, b *cobra.Command) int { return strings.Compare(a.Name(), b.Name()) })
}
