package runs

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/telemetry/timing"
)

func newRunProfileCommand() *cobra.Command {
	var step, trace string
	var format output.Format
	cmd := &cobra.Command{
		Use:   "profile [RUN]",
		Short: "Explain what slows a training job",
		Long: `Show what slows a training job most and which setting to change, and then how each worker and
parameter server spends its time. While the job runs, this describes about the last 15 seconds,
and afterward the whole job. PACE is a process's time for one gradient or partition update,
relative to the fastest process of its role. LAG is how much of a step its messages arrive after
the first. For a job on several nodes, a table shows each node's link: its bytes per step, the
round trip to its farthest peer, and the share of its segments that TCP retransmitted. For a
pipeline, a table shows the time of each stage and shard for one replica's step.

` + cmdline.RunHelp,
		Example: `  weir run profile 12
  weir run profile 12 --trace steps.json    # open it at ui.perfetto.dev`,
		Args: cobra.MaximumNArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			p, err := client.GetProfile(ctx, &weirv1.GetProfileRequest{Run: cmdline.RunOrLast(args), Step: step, Trace: trace != ""})
			if err != nil {
				return err
			}
			if trace != "" {
				if err := os.WriteFile(trace, []byte(p.Trace), 0o666); err != nil {
					return err
				}
				p.Trace = ""
			}
			return format.Write(cmd.OutOrStdout(), p, func(w io.Writer) error { return printProfile(w, p) })
		}),
	}
	cmd.Flags().StringVar(&step, "step", "", "the training step, if the run has several")
	cmd.Flags().StringVar(&trace, "trace", "", "write some training steps of all processes to this `file`, in the Chrome trace format")
	output.AddFlag(cmd, &format)
	return cmd
}

// profileColumns is the order in which phases are shown.
var profileColumns = []timing.Phase{
	timing.Compute, timing.Copy, timing.Sum, timing.Data, timing.Update, timing.Replicate, timing.Send, timing.WaitServers, timing.WaitWorkers,
	timing.Checkpoint, timing.Validate, timing.Paused, timing.Other,
}

func printProfile(w io.Writer, p *weirv1.GetProfileResponse) error {
	if p.Verdict == nil {
		return output.Printf(w, "%s has reported no training step; it has not begun, was too short, or ran on an earlier release\n", p.Step)
	}
	period := "whole job"
	if p.Recent {
		period = "last seconds"
	}
	fmt.Fprintf(w, "%s\n\n%s, %s: %s per step, %.0f%% lost\n", p.Verdict.Text, p.Step, period, humanize.Seconds(p.Verdict.StepSeconds), 100*p.Verdict.Lost)
	for _, role := range []string{"worker", "server"} {
		processes := slices.DeleteFunc(slices.Clone(p.Processes), func(p *weirv1.ProcessProfile) bool {
			return !strings.HasPrefix(p.Name, role) || steadySeconds(p) == 0
		})
		if len(processes) == 0 { // A hosted job has no servers.
			continue
		}
		fmt.Fprintln(w)
		if err := output.Table(w, profileRows(processes)); err != nil {
			return err
		}
	}
	if err := printStages(w, p.Stages); err != nil {
		return err
	}
	if err := printLinks(w, p.Links); err != nil {
		return err
	}
	return printTransfer(w, p.Transfer)
}

// printStages lists the stages of a pipeline, each with the total of its shard.
func printStages(w io.Writer, stages []*weirv1.StageProfile) error {
	total, byShard := 0.0, make(map[uint32]float64)
	for _, s := range stages {
		total += s.SecondsPerStep
		byShard[s.Shard] += s.SecondsPerStep
	}
	if total == 0 {
		return nil
	}
	share := func(seconds float64) string { return fmt.Sprintf("%.0f%%", 100*seconds/total) }
	rows := [][]string{{"STAGE", "SHARD", "TIME/STEP", "SHARE", "SHARD TOTAL"}}
	for _, s := range stages {
		shard := fmt.Sprintf("%s (%s)", humanize.Seconds(byShard[s.Shard]), share(byShard[s.Shard]))
		rows = append(rows, []string{fmt.Sprint(s.Stage), fmt.Sprint(s.Shard), humanize.Seconds(s.SecondsPerStep), share(s.SecondsPerStep), shard})
	}
	fmt.Fprintln(w)
	return output.Table(w, rows)
}

func printLinks(w io.Writer, links []*weirv1.LinkProfile) error {
	if len(links) == 0 {
		return nil
	}
	rows := [][]string{{"LINK", "SENT/STEP", "RECEIVED/STEP", "ROUND TRIP", "RETRANSMITTED"}}
	for _, l := range links {
		row := []string{l.Node, "not measured", "-", "-", "-"}
		if l.Measured {
			row = []string{
				l.Node, humanize.Bytes(uint64(l.SentBytesPerStep)), humanize.Bytes(uint64(l.ReceivedBytesPerStep)),
				humanize.Seconds(l.RoundTripSeconds), fmt.Sprintf("%.1f%%", 100*l.Retransmitted),
			}
		}
		rows = append(rows, row)
	}
	fmt.Fprintln(w)
	return output.Table(w, rows)
}

// printTransfer lists the optimizations of gradient transfers, with the reason for each one that is disabled.
func printTransfer(w io.Writer, plan *weirv1.TransferPlan) error {
	if plan == nil {
		return nil
	}
	rows := [][]string{{"OPTIMIZATION", "STATE"}}
	add := func(name, on string, choice *weirv1.TransferChoice) {
		if !choice.GetOn() {
			on = "off: " + choice.GetWhyNot()
		}
		rows = append(rows, []string{name, on})
	}
	add("overlap", "on toward servers on other nodes", plan.Overlap)
	add("local aggregation", "on toward servers on other nodes", plan.LocalAggregation)
	add("speculation", "on", plan.Speculation)
	fmt.Fprintln(w)
	return output.Table(w, rows)
}

func steadySeconds(p *weirv1.ProcessProfile) (seconds float64) {
	for _, phase := range profileColumns {
		seconds += p.Seconds[phase.String()]
	}
	return seconds
}

// profileRows omits the phases that are negligible in every process.
func profileRows(processes []*weirv1.ProcessProfile) [][]string {
	rows := [][]string{{"PROCESS", "NODE"}}
	addColumn := func(head string, cell func(*weirv1.ProcessProfile) string) {
		rows[0] = append(rows[0], head)
		for i, p := range processes {
			rows[i+1] = append(rows[i+1], cell(p))
		}
	}
	for _, p := range processes {
		rows = append(rows, []string{p.Name, p.Node})
	}
	for _, phase := range profileColumns {
		percent := func(p *weirv1.ProcessProfile) float64 { return 100 * p.Seconds[phase.String()] / steadySeconds(p) }
		if slices.ContainsFunc(processes, func(p *weirv1.ProcessProfile) bool { return percent(p) >= 0.5 }) {
			addColumn(strings.ToUpper(phase.String()), func(p *weirv1.ProcessProfile) string { return fmt.Sprintf("%.0f%%", percent(p)) })
		}
	}
	addColumn("PACE", func(p *weirv1.ProcessProfile) string {
		if p.VersusFastest == 0 {
			return "-"
		}
		return fmt.Sprintf("%.1fx", p.VersusFastest)
	})
	addColumn("LAG", func(p *weirv1.ProcessProfile) string { return fmt.Sprintf("%.0f%%", 100*p.Lag) })
	addColumn("SENT", func(p *weirv1.ProcessProfile) string { return humanize.Bytes(p.SentBytes) })
	addColumn("RECEIVED", func(p *weirv1.ProcessProfile) string { return humanize.Bytes(p.ReceivedBytes) })
	return rows
}
