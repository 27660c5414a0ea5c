// Package cmdline provides the building blocks that weir's commands share.
//
// It has the common command shapes (NewGroup, NewList, Connected), flag types, access to the global flags,
// and the build version. It defines no command itself, and does not import a package that does.
package cmdline

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
)

// NewList returns a command that connects to the cluster, calls list, and prints the result in the format that -o
// selects.
func NewList(
	use, short string, args cobra.PositionalArgs, list func(ctx context.Context, client weirv1.ControlClient, args []string) (output.List, error),
) *cobra.Command {
	var format output.Format
	cmd := &cobra.Command{
		Use: use, Short: short, Args: args,
		RunE: Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			l, err := list(ctx, client, args)
			if err != nil {
				return err
			}
			return l.Write(cmd.OutOrStdout(), format)
		}),
	}
	output.AddListFlag(cmd, &format)
	return cmd
}

// NewGroup returns a command that holds subcommands and prints its help when run without one.
func NewGroup(use, short string, children ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(children...)
	return cmd
}

// OptionalArg returns the first argument or "".
func OptionalArg(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

// Team returns the value of the global flag --team. Some commands have a local flag with the same name.
func Team(cmd *cobra.Command) string {
	return cmd.Root().PersistentFlags().Lookup("team").Value.String()
}

// Connected adapts run to cobra's RunE: it connects to the current cluster and calls run with the connection.
func Connected(run func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error { return run(ctx, cmd, client, args) })
	}
}

// WithExamples sets the Examples section of a command's help to these command lines, and returns the command.
func WithExamples(cmd *cobra.Command, lines ...string) *cobra.Command {
	cmd.Example = "  " + strings.Join(lines, "\n  ")
	return cmd
}

// Lifetime is the value of a flag such as 30d, 12h or never.
type Lifetime struct {
	time.Duration
	IsSet bool
}

// String implements pflag.Value.
func (l *Lifetime) String() string {
	switch {
	case !l.IsSet:
		return "90d"
	case l.Duration == 0:
		return "never"
	default:
		return l.Duration.String()
	}
}

// Set implements pflag.Value.
func (l *Lifetime) Set(text string) error {
	l.IsSet = true
	if text == "never" {
		l.Duration = 0
		return nil
	}
	var err error
	if days, ok := strings.CutSuffix(text, "d"); ok {
		var n int
		n, err = strconv.Atoi(days)
		l.Duration = time.Duration(n) * 24 * time.Hour
	} else {
		l.Duration, err = time.ParseDuration(text)
	}
	if err != nil || l.Duration <= 0 {
		return fmt.Errorf("must be a duration such as 30d or 12h, or never")
	}
	return nil
}

// Type implements pflag.Value.
func (*Lifetime) Type() string { return "time" }

// Proto returns the duration for a request, or nil if the flag was not set.
func (l *Lifetime) Proto() *durationpb.Duration {
	if !l.IsSet {
		return nil
	}
	return durationpb.New(l.Duration)
}

// AddParameterFlag defines the flag -p, which sets workflow inputs.
func AddParameterFlag(cmd *cobra.Command, parameters *[]string) {
	cmd.Flags().StringArrayVarP(parameters, "param", "p", nil, "workflow input as `name=value`; a list is a,b or a JSON array or @FILE (repeatable)")
}

// NewRequestID returns a random idempotency key, so that a retried request takes effect only once.
func NewRequestID() string { return rand.Text() }

// PrepareWorkflow calls client.Prepare and marks its errors as usage errors.
func PrepareWorkflow(ctx context.Context, path string, parameters []string) (*client.Submission, error) {
	submission, err := client.Prepare(ctx, path, parameters)
	if err != nil {
		err = exitcode.Wrap(exitcode.Usage, err)
	}
	return submission, err
}

// RunHelp is the help text of an optional RUN argument.
const RunHelp = "RUN is a run number, an ID or an ID prefix. The default is the last run that you submitted."

// RunOrLast returns the optional RUN argument, or "last" if there is none.
func RunOrLast(args []string) string {
	if len(args) == 0 {
		return "last"
	}
	return args[0]
}

// TailLog returns the last n log lines of a task, or all lines if n is 0.
func TailLog(ctx context.Context, client weirv1.ControlClient, task string, n uint32) ([]*weirv1.LogLine, error) {
	stream, err := client.ReadLogs(ctx, &weirv1.ReadLogsRequest{TaskId: task, Tail: n})
	if err != nil {
		return nil, err
	}
	var lines []*weirv1.LogLine
	for {
		response, err := stream.Recv()
		if err == io.EOF {
			return lines, nil
		}
		if err != nil {
			return nil, err
		}
		lines = append(lines, response.GetLines()...)
	}
}
