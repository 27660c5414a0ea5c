package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// printExplanation says what came of a run: if it has failed why, with the lines of the log that tell it, and what to do.
func printExplanation(ctx context.Context, client weirv1.ControlClient, w io.Writer, run *weirv1.Run) error {
	explained, err := client.ExplainRun(ctx, &weirv1.ExplainRunRequest{Run: run.GetId()})
	switch status.Code(err) {
	case codes.Unimplemented, codes.PermissionDenied: // by coordinators of an earlier release
		if run.GetFailure() != nil {
			_, err = fmt.Fprintf(w, "\n%s failed: %s\n", run.GetFailure().GetStep(), run.GetFailure().GetMessage())
			return err
		}
		return nil
	case codes.OK:
	default:
		return err
	}
	if run.GetEndedAt() == nil {
		return nil // Its steps say how they go.
	}
	fmt.Fprintf(w, "\n%s\n", explained.GetSentence())
	if explained.GetCause() == nil {
		return nil
	}
	fmt.Fprintln(w, "  "+describeCause(explained.GetCause()))
	if lines := explained.GetCause().GetLines(); len(lines) > 0 {
		fmt.Fprintln(w)
		for i, line := range lines {
			mark := " "
			if int32(i) == explained.GetCause().GetGuilty() {
				mark = ">"
			}
			fmt.Fprintf(w, "%s %6d  %s\n", mark, line.GetNumber(), line.GetText())
		}
	}
	fmt.Fprintln(w, "\nnext steps")
	rows := make([][]string, 0, len(explained.GetAdvice()))
	for _, advice := range explained.GetAdvice() {
		rows = append(rows, []string{"  " + advice.GetCommand(), advice.GetText()})
	}
	return table(w, rows)
}

// describeCause says where and when it happened, and how the process ended.
func describeCause(c *weirv1.Cause) string {
	words := []string{"step " + c.GetStep()}
	if c.GetStep() == "" {
		words[0] = "no step"
	}
	if c.GetRun() > 0 {
		words[0] += fmt.Sprintf(" of run %d", c.GetRun())
	}
	if c.GetMaxAttempts() > 1 {
		words = append(words, fmt.Sprintf("attempt %d of %d", c.GetAttempt(), c.GetMaxAttempts()))
	}
	if task := c.GetTask(); task != nil {
		words = append(words, c.GetProcess()+" on "+task.GetNode(), describeExit(task.GetExit()))
	}
	if c.GetTime() != nil {
		words = append(words, c.GetTime().AsTime().Local().Format("15:04:05"))
	}
	return strings.Join(words, ", ")
}

func describeExit(exit *weirv1.Exit) string {
	switch {
	case exit.GetOutOfMemory():
		return "out of memory"
	case exit.GetSignal() != "":
		return exit.GetSignal()
	}
	return fmt.Sprintf("exit code %d", exit.GetCode())
}
