package cmdline

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
	"github.com/weir-ml/weir/internal/exitcode"
)

// NewRequestID names a request, so that a repeated one has one effect.
func NewRequestID() string { return rand.Text() }

// PrepareWorkflow is client.Prepare, whose errors are mistakes of the user.
func PrepareWorkflow(ctx context.Context, path string, parameters []string) (*client.Submission, error) {
	submission, err := client.Prepare(ctx, path, parameters)
	if err != nil {
		err = exitcode.Wrap(exitcode.Usage, err)
	}
	return submission, err
}

// PrintWarnings shows what a workflow may do, and hardly means.
func PrintWarnings(out io.Writer, submission *client.Submission) {
	for _, warning := range submission.Warnings() {
		fmt.Fprintln(out, "warning:", warning)
	}
}

// RunHelp is the help text of an optional RUN argument.
const RunHelp = "RUN is a run number, an ID or an ID prefix. The default is the last run that you submitted."

// RunOrLast names the run that a command means.
func RunOrLast(args []string) string {
	if len(args) == 0 {
		return "last"
	}
	return args[0]
}

// TailLog returns the last n log lines of a task, or all lines if n is 0.
func TailLog(ctx context.Context, client weirv1.ControlClient, run, task string, n uint32) ([]*weirv1.LogLine, error) {
	stream, err := client.ReadLogs(ctx, &weirv1.ReadLogsRequest{Run: run, TaskId: task, Tail: n})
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
