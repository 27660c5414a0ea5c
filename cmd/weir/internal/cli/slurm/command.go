// Package slurm implements the Slurm-compatible commands, such as sbatch, srun and squeue.
//
// Their option parsing, error messages and exit codes match Slurm's, so they bypass cobra's flag parsing and Weir's
// exit codes. Start with Execute. Option syntax and output formats are in package slurm and below it.
package slurm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/slurm"
)

// commands returns all Slurm commands. Each is invoked as 'weir squeue', or as 'squeue' through a symbolic link.
func commands() []command {
	return []command{
		sbatchCommand(),
		srunCommand(),
		sallocCommand(),
		squeueCommand(),
		sinfoCommand(),
		sacctCommand(),
		sacctmgrCommand(),
		scancelCommand(),
		scontrolCommand(),
	}
}

// command is a Slurm-compatible command.
type command struct {
	name string
	// usage follows the name in the help, such as "[OPTIONS] SCRIPT [ARGS]".
	usage string
	// short is the summary in 'weir --help', and description is the text of the command's own help.
	short, description string
	// examples are command lines for the help.
	examples []string
	// options excludes --help, --usage and --version, which all commands have.
	options slurm.Options
	// startsProgram is set for commands that start a program. Option parsing stops at the program's name, and an option
	// error exits with 255.
	startsProgram bool
	// run executes the command. Each line of its error is printed as "name: error: …", and the exit code is 1, except
	// for errors from exitcode.Silent.
	run func(ctx context.Context, inv *invocation) error
}

// invocation is a parsed command line with its I/O streams. Settings from environment variables precede the others.
type invocation struct {
	slurm.Line
	name           string
	stdin          io.Reader
	stdout, stderr io.Writer
}

// notef prints a message to stderr, prefixed with the command's name.
func (inv *invocation) notef(format string, args ...any) {
	fmt.Fprintf(inv.stderr, "%s: %s\n", inv.name, fmt.Sprintf(format, args...))
}

// errorf prints an error without stopping the command.
func (inv *invocation) errorf(format string, args ...any) {
	for line := range strings.SplitSeq(fmt.Sprintf(format, args...), "\n") {
		inv.notef("error: %s", line)
	}
}

// failf prints a message without the command's name, as Slurm does for some errors, and returns an error with exit code
// 1.
func (inv *invocation) failf(format string, args ...any) error {
	fmt.Fprintf(inv.stderr, format+"\n", args...)
	return exitcode.Silent(exitcode.Failed)
}

// withCluster connects to the cluster and calls f. Inside a job, it authenticates as the job's owner.
func withCluster(ctx context.Context, f func(ctx context.Context, client weirv1.ControlClient) error) error {
	if ticket, ok := currentTicket(); ok && ticket.Token != "" && os.Getenv("WEIR_TOKEN") == "" {
		return withTicket(ctx, ticket, f)
	}
	return login.WithCluster(ctx, f)
}

// Execute runs the Slurm command that the process arguments in args name, if any: either the program is a link with the
// command's name, or that name is the first argument. found is false if args name no Slurm command.
func Execute(ctx context.Context, args []string) (found bool, err error) {
	for i, word := range args[:min(len(args), 2)] {
		command, ok := findCommand(word)
		isProgram := i == 0 // The program may be a path, but an argument must be the bare name.
		if ok && (isProgram || word == command.name) {
			return true, command.execute(ctx, args[i+1:])
		}
	}
	return false, nil
}

// findCommand returns the command whose name is the last element of path.
func findCommand(path string) (command, bool) {
	commands := commands()
	index := slices.IndexFunc(commands, func(c command) bool { return c.name == filepath.Base(path) })
	if index < 0 {
		return command{}, false
	}
	return commands[index], true
}

// execute runs the command with the process's standard streams and prints any error. The returned error carries only
// the exit code.
func (c command) execute(ctx context.Context, words []string) error {
	inv := &invocation{name: c.name, stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr}
	err := c.dispatch(control.WithTeam(control.WithFullValues(ctx), os.Getenv("WEIR_TEAM")), inv, words)
	var exit exitcode.Error
	var optionErr slurm.OptionError
	switch {
	case err == nil || (errors.As(err, &exit) && exit.Err == nil):
		return err
	case errors.As(err, &optionErr):
		inv.notef("%v\nTry \"%s --help\" for more information", err, c.name)
		if c.startsProgram {
			return exitcode.Silent(255)
		}
	default:
		inv.errorf("%v", err)
	}
	return exitcode.Silent(exitcode.Failed)
}

func (c command) dispatch(ctx context.Context, inv *invocation, words []string) (err error) {
	options := c.allOptions()
	parse := options.Parse
	if c.startsProgram {
		parse = options.ParseLeading
	}
	if inv.Line, err = parse(words); err != nil {
		return err
	}
	switch {
	case inv.Has("help") || inv.Has("usage"):
		_, err = fmt.Fprintf(inv.stdout, "Usage: %s %s\n\n%s", c.name, c.usage, c.help())
	case inv.Has("version"): // Tools parse the version number to detect supported features.
		_, err = fmt.Fprintf(inv.stdout, "slurm %s\n", slurm.Release)
	default:
		inv.Settings = append(options.FromEnvironment(os.LookupEnv), inv.Settings...)
		err = c.run(ctx, inv)
	}
	return err
}

// allOptions returns the command's options and the common ones. -h means --help unless the command uses it for
// something else.
func (c command) allOptions() slurm.Options {
	help := slurm.Option{Long: "help", Help: "show this help"}
	if !slices.ContainsFunc(c.options, func(o slurm.Option) bool { return o.Short == 'h' }) {
		help.Short = 'h'
	}
	return append(slices.Clip(c.options), help, slurm.Option{Long: "usage"},
		slurm.Option{Long: "version", Short: 'V', Help: "show the Slurm version that the command is compatible with"})
}

func (c command) help() string {
	return strings.TrimSpace(c.short+".\n\n"+c.description) + "\n\nExamples:\n  " + strings.Join(c.examples, "\n  ") +
		"\n\nOptions:\n" + c.allOptions().Help()
}

// NewCommands returns the Slurm commands as cobra commands, followed by 'weir slurm-links'.
func NewCommands() []*cobra.Command {
	var cmds []*cobra.Command
	for _, c := range commands() {
		cmd := &cobra.Command{
			Use: c.name + " " + c.usage, Short: c.short, Long: c.help(), DisableFlagParsing: true, DisableFlagsInUseLine: true,
			RunE: func(cmd *cobra.Command, words []string) error { return c.execute(cmd.Context(), words) },
		}
		cmd.SetHelpTemplate("Usage: {{.UseLine}}\n\n{{.Long}}")
		cmds = append(cmds, cmd)
	}
	return append(cmds, &cobra.Command{
		Use:   "slurm-links DIR",
		Short: "Create symlinks named sbatch, squeue and so on in a directory",
		Long: `Create symlinks to weir named sbatch, squeue and so on. With DIR first in PATH, scripts and
tools written for Slurm use Weir instead. Existing files that are not links to weir are
never overwritten.`,
		Example: `  weir slurm-links ~/.local/bin`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			names, err := createLinks(args[0])
			if err != nil {
				return err
			}
			return output.Printf(cmd.OutOrStdout(), "created links in %s: %s\n", args[0], strings.Join(names, " "))
		},
	})
}

// createLinks creates a symbolic link to this binary for each command. It replaces links to another copy of weir, and
// creates nothing if any other file is in the way.
func createLinks(dir string) (names []string, err error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	for _, c := range commands() {
		path := filepath.Join(dir, c.name)
		target, err := os.Readlink(path)
		if !errors.Is(err, fs.ErrNotExist) && target != program && filepath.Base(target) != "weir" {
			return nil, exitcode.Usagef("%s already exists and is not a link to weir; remove it, or use another directory", path)
		}
		names = append(names, c.name)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	for _, name := range names {
		path := filepath.Join(dir, name)
		_ = os.Remove(path) // If this fails, Symlink reports an error.
		if err := os.Symlink(program, path); err != nil {
			return nil, err
		}
	}
	return names, nil
}
