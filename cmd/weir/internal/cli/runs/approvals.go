package runs

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/workflow"
)

func newRunApprovalsCommand() *cobra.Command {
	var format output.Format
	cmd := &cobra.Command{
		Use:   "approvals [RUN]",
		Short: "List the steps that are waiting for approval",
		Long: `List the pending approvals of your teams, or of one run and its child runs. 'weir run show'
prints the full message of an approval.`,
		Example: `  weir run approvals
  weir run approvals 12 -o json`,
		Args: cobra.MaximumNArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			response, err := client.ListApprovals(ctx, &weirv1.ListApprovalsRequest{Run: cmdline.OptionalArg(args)})
			if err != nil {
				return err
			}
			return format.Write(cmd.OutOrStdout(), response, func(w io.Writer) error { return printApprovals(w, response, time.Now()) })
		}),
	}
	output.AddFlag(cmd, &format)
	return cmd
}

func printApprovals(w io.Writer, list *weirv1.ListApprovalsResponse, now time.Time) error {
	if len(list.Approvals) == 0 {
		return output.Println(w, "no pending approvals")
	}
	rows := [][]string{{"RUN", "WORKFLOW", "STEP", "SUBMITTER", "ROLE", "REQUESTED", "EXPIRES", "MESSAGE"}}
	for _, a := range list.Approvals {
		expires := "-"
		if a.ExpiresAt != nil {
			expires = "in " + output.Duration(max(a.ExpiresAt.AsTime().Sub(now), 0))
		}
		rows = append(rows, []string{
			fmt.Sprint(a.Run), a.Workflow, a.Step, output.OneLine(a.Submitter), a.Approval.GetRole(), output.Age(a.RequestedAt, now), expires,
			output.Excerpt(a.Approval.GetMessage()),
		})
	}
	if err := output.Table(w, rows); err != nil {
		return err
	}
	if more := list.Total - uint64(len(list.Approvals)); more > 0 {
		return output.Printf(w, "and %d more\n", more)
	}
	return nil
}

func newRunApproveCommand() *cobra.Command {
	return withDecision(weirv1.Decision_DECISION_APPROVE, "approved", &cobra.Command{
		Use:   "approve RUN",
		Short: "Approve a step that is waiting for approval",
		Long: `Approve a pending approval of a run or of one of its child runs, so that the steps after it
start. You need the role that the step specifies, by default operator. Your name, the time
and the comment become outputs of the step, and are recorded in the audit log.`,
		Example: `  weir run approve 12
  weir run approve 12 --step release -m "checked the report" --watch`,
	})
}

func newRunRejectCommand() *cobra.Command {
	return withDecision(weirv1.Decision_DECISION_REJECT, "rejected", &cobra.Command{
		Use:   "reject RUN",
		Short: "Reject a step that is waiting for approval",
		Long: `Reject a pending approval of a run or of one of its child runs. The step fails, with your
name and comment as the reason. 'weir run retry' requests the approval again.`,
		Example: `  weir run reject 12 -m "recall is too low for new customers"`,
	})
}

// withDecision adds the arguments, flags and handler that approve and reject share. RUN is required, because the run that
// "last" refers to may change at any time.
func withDecision(decision weirv1.Decision, verb string, cmd *cobra.Command) *cobra.Command {
	request := &weirv1.DecideApprovalRequest{Decision: decision}
	var watch bool
	cmd.Args = cobra.ExactArgs(1)
	cmd.RunE = cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
		request.RequestId, request.Run = cmdline.NewRequestID(), args[0]
		response, err := client.DecideApproval(ctx, request)
		if err != nil {
			return err
		}
		a := response.GetApproval()
		if err := output.Printf(cmd.OutOrStdout(), "%s step %s of run %d\n", verb, a.GetStep(), a.GetRun()); err != nil || !watch {
			return err
		}
		return watchToEnd(ctx, cmd, client, args[0])
	})
	cmd.Flags().StringVar(&request.Step, "step", "", "the approve step, if several are pending")
	cmd.Flags().StringVarP(&request.Comment, "comment", "m", "", "reason for the decision, at most 1,000 bytes")
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "show progress until the run finishes, and exit with its status")
	return cmd
}

// printPendingApprovals prints the full request of each step of a run that awaits approval, and how to decide it.
func printPendingApprovals(w io.Writer, run *weirv1.Run) {
	for _, step := range run.GetSteps() {
		if !workflow.AwaitsApproval(step) {
			continue
		}
		fmt.Fprintf(w, "\n%s is waiting for approval by a user with the role %s\n", step.Name, step.Approval.Role)
		for line := range strings.Lines(step.Approval.Message) {
			fmt.Fprintf(w, "  | %s\n", strings.TrimSuffix(line, "\n"))
		}
		fmt.Fprintf(w, "  weir run approve %d --step %s\n  weir run reject %[1]d --step %[2]s\n", run.GetNumber(), step.Name)
	}
}
