// Package slurm implements the Slurm-compatible commands, such as sbatch, srun and squeue.
//
// They parse options, word errors and choose exit codes as Slurm does, so they bypass cobra's flag parsing and Weir's
// exit codes. Start with Execute. Option syntax and output formats are in package internal/slurm and below it.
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
	"github.com/weir-ml/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/exitcode"
	"github.com/weir-ml/weir/internal/login"
	"github.com/weir-ml/weir/internal/slurm"
)

// commands are called as 'weir squeue', or as 'squeue' through a link. They read options, complain and exit as Slurm's do, so neither
// cobra's flags nor Weir's exit codes apply to them.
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

// command is one of Slurm's programs.
type command struct {
	name string
	// usage follows the name in the help, such as "[OPTIONS] SCRIPT [ARGS]".
	usage string
	// short is a line in 'weir --help', and about the rest of the command's own help.
	short, about string
	// examples are command lines for the help.
	examples []string
	// options are without --help, --usage and --version, which all commands have.
	options slurm.Options
	// launches is for commands that start a program: its name ends the options, and a mistake in them exits with 255.
	launches bool
	// run does the work. An error is printed as "name: error: …", line by line, and exits with 1; one from exitcode.Silent has its own code.
	run func(ctx context.Context, call *invocation) error
}

// invocation is a command line that has been read. Settings of the environment come first in it.
type invocation struct {
	slurm.Line
	name           string
	stdin          io.Reader
	stdout, stderr io.Writer
}

// notef tells the user something on stderr.
func (c *invocation) notef(format string, args ...any) {
	fmt.Fprintf(c.stderr, "%s: %s\n", c.name, fmt.Sprintf(format, args...))
}

// errorf reports an error after which the command goes on.
func (c *invocation) errorf(format string, args ...any) {
	for line := range strings.SplitSeq(fmt.Sprintf(format, args...), "\n") {
		c.notef("error: %s", line)
	}
}

// failf prints a message without the command's name, as Slurm does with some, and returns the error that exits with 1.
func (c *invocation) failf(format string, args ...any) error {
	fmt.Fprintf(c.stderr, format+"\n", args...)
	return exitcode.Silent(exitcode.Failed)
}

// withJobs connects one of these commands to the cluster. Within a job it calls as that job's owner.
func withJobs(ctx context.Context, f func(ctx context.Context, client weirv1.ControlClient) error) error {
	if ticket, ok := ownTicket(); ok && ticket.Token != "" && os.Getenv("WEIR_TOKEN") == "" {
		return withTicket(ctx, ticket, f)
	}
	return login.WithCluster(ctx, f)
}

// Execute runs a Slurm command if args, the arguments of the process, name one: either the program is a link with
// that name, or the name is its first argument. found is false otherwise.
func Execute(ctx context.Context, args []string) (found bool, err error) {
	for i, word := range args[:min(len(args), 2)] {
		if command, ok := findCommand(word); ok && (i == 0 || word == command.name) {
			return true, command.execute(ctx, args[i+1:])
		}
	}
	return false, nil
}

// findCommand returns the command that a program of this path stands for.
func findCommand(path string) (command, bool) {
	commands := commands()
	at := slices.IndexFunc(commands, func(c command) bool { return c.name == filepath.Base(path) })
	if at < 0 {
		return command{}, false
	}
	return commands[at], true
}

// execute runs the command with the streams of the process, and prints what goes wrong. The error carries the exit code alone.
func (c command) execute(ctx context.Context, words []string) error {
	call := &invocation{name: c.name, stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr}
	err := c.dispatch(control.For(control.Whole(ctx), os.Getenv("WEIR_TEAM")), call, words)
	var exit exitcode.Error
	var mistake slurm.OptionError
	switch {
	case err == nil || errors.As(err, &exit) && exit.Err == nil:
		return err
	case errors.As(err, &mistake):
		call.notef("%v\nTry \"%s --help\" for more information", err, c.name)
		if c.launches {
			return exitcode.Silent(255)
		}
	default:
		call.errorf("%v", err)
	}
	return exitcode.Silent(exitcode.Failed)
}

func (c command) dispatch(ctx context.Context, call *invocation, words []string) (err error) {
	options := c.allOptions()
	parse := options.Parse
	if c.launches {
		parse = options.ParseLeading
	}
	if call.Line, err = parse(words); err != nil {
		return err
	}
	switch {
	case call.Has("help") || call.Has("usage"):
		_, err = fmt.Fprintf(call.stdout, "Usage: %s %s\n\n%s", c.name, c.usage, c.help())
	case call.Has("version"): // Programs read the second word to learn what they may ask for.
		_, err = fmt.Fprintf(call.stdout, "slurm %s\n", slurm.Release)
	default:
		call.Settings = append(options.FromEnvironment(os.LookupEnv), call.Settings...)
		err = c.run(ctx, call)
	}
	return err
}

// allOptions adds those that every command has. -h is --help unless the command has another use for it.
func (c command) allOptions() slurm.Options {
	help := slurm.Option{Long: "help", Help: "show this help"}
	if !slices.ContainsFunc(c.options, func(o slurm.Option) bool { return o.Short == 'h' }) {
		help.Short = 'h'
	}
	return append(slices.Clip(c.options), help, slurm.Option{Long: "usage"},
		slurm.Option{Long: "version", Short: 'V', Help: "show the Slurm version that the command is compatible with"})
}

func (c command) help() string {
	return strings.TrimSpace(c.short+".\n\n"+c.about) + "\n\nExamples:\n  " + strings.Join(c.examples, "\n  ") +
		"\n\nOptions:\n" + c.allOptions().Help()
}

// NewCommands returns them as commands of weir, and the one that links them.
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

// createLinks makes all links or, if a name is taken, none. It replaces links to another copy of weir.
func createLinks(folder string) (names []string, err error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	for _, c := range commands() {
		path := filepath.Join(folder, c.name)
		target, err := os.Readlink(path)
		if !errors.Is(err, fs.ErrNotExist) && target != program && filepath.Base(target) != "weir" {
			return nil, exitcode.Usagef("%s already exists and is not a link to weir; remove it, or use another directory", path)
		}
		names = append(names, c.name)
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return nil, err
	}
	for _, name := range names {
		path := filepath.Join(folder, name)
		_ = os.Remove(path) // Symlink fails if it stays.
		if err := os.Symlink(program, path); err != nil {
			return nil, err
		}
	}
	return names, nil
}
