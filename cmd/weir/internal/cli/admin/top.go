package admin

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/runs"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/serving"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/wait"
)

// NewTopCommand returns the command 'weir top'.
func NewTopCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "top",
		Short:   "Watch nodes, running steps and deployments",
		Long:    "Show nodes, running steps and deployments, refreshed every second until you press Ctrl-C.\nIf the output is not a terminal, print them once.",
		Example: "  weir top",
		Args:    cobra.NoArgs,
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, _ []string) error {
			file, ok := cmd.OutOrStdout().(*os.File)
			if !ok || !term.IsTerminal(int(file.Fd())) {
				return printTop(ctx, client, cmd.OutOrStdout())
			}
			return refreshTop(ctx, client, file)
		}),
	}
}

// refreshTop redraws the display every second. It uses the terminal's alternate screen, so that the previous content is
// restored on exit.
func refreshTop(ctx context.Context, client weirv1.ControlClient, file *os.File) error {
	fmt.Fprint(file, "\x1b[?1049h\x1b[?25l")
	defer fmt.Fprint(file, "\x1b[?25h\x1b[?1049l")
	ticks := time.Tick(time.Second)
	for {
		var screen strings.Builder
		if err := printTop(ctx, client, &screen); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			fmt.Fprintf(&screen, "%v\n", exitcode.FromRPC(err))
		}
		drawScreen(file, screen.String())
		if !wait.Tick(ctx, ticks) {
			return nil
		}
	}
}

// drawScreen overwrites the screen line by line, because clearing it first causes flicker.
func drawScreen(file *os.File, text string) {
	width, height, err := term.GetSize(int(file.Fd()))
	if err != nil {
		width, height = 80, 24
	}
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	lines = lines[:min(len(lines), height-1)]
	var out strings.Builder
	out.WriteString("\x1b[H")
	for _, line := range lines {
		fmt.Fprintf(&out, "%s\x1b[K\r\n", humanize.Truncate(line, width))
	}
	out.WriteString("\x1b[J")
	_, _ = io.WriteString(file, out.String()) // A closed terminal cannot show an error either.
}

func printTop(ctx context.Context, client weirv1.ControlClient, out io.Writer) error {
	nodes, err := client.ListNodes(ctx, &weirv1.ListNodesRequest{})
	if err != nil {
		return err
	}
	cluster, err := client.GetCluster(ctx, &weirv1.GetClusterRequest{})
	if err != nil {
		return err
	}
	for _, c := range cluster.GetCoordinators() {
		if c.GetLeader() {
			fmt.Fprintf(out, "%s  leader %s, %s, term %d\n\n",
				time.Now().Format(time.TimeOnly), c.GetId(), humanize.Amount(len(cluster.GetCoordinators()), "coordinator"), cluster.GetTerm())
		}
	}
	if err := listNodes(nodes.GetNodes()).Write(out, "text"); err != nil {
		return err
	}
	deployments, err := client.ListDeployments(ctx, &weirv1.ListDeploymentsRequest{Limit: 20})
	if err != nil {
		return err
	}
	if len(deployments.GetDeployments()) > 0 {
		fmt.Fprintln(out)
		if err := serving.ListDeployments(deployments.GetDeployments()).Write(out, "text"); err != nil {
			return err
		}
	}
	active, err := runs.ActiveRuns(ctx, client)
	if err != nil {
		return err
	}
	for _, run := range active {
		response, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: run.GetId()})
		if err != nil {
			return err
		}
		fmt.Fprintln(out)
		for _, line := range runs.DescribeRun(response.GetRun(), response.GetProgress(), time.Now()) {
			fmt.Fprintln(out, line)
		}
	}
	if len(active) == 0 {
		fmt.Fprintln(out, "\nno active runs")
	}
	return nil
}
