package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/schedule"
	"github.com/weir-ml/weir/internal/explain/health"
	"github.com/weir-ml/weir/internal/humanize"
)

func newNodeCommand() *cobra.Command {
	return newGroupCommand("node", "List, add, label, drain and remove nodes",
		addExamples(newListCommand("ls", "List nodes with their capacity and usage", cobra.NoArgs, func(ctx context.Context, client weirv1.ControlClient, _ []string) (listing, error) {
			response, err := client.ListNodes(ctx, &weirv1.ListNodesRequest{})
			return listNodes(response.GetNodes()), err
		}), "weir node ls", "weir node ls -o wide"), newDrainCommand(), newUndrainCommand(), newLabelNodeCommand(), newRemoveNodeCommand(), newNodeTokenCommand())
}

func listNodes(nodes []*weirv1.Node) listing {
	l := listing{
		value: messages(nodes), empty: "no nodes; run 'weir node token' to get the command that joins a machine", narrow: 6,
		head: []string{"NODE", "STATE", "TASKS", "CPU", "MEMORY", "DEVICES", "LABELS", "HOST", "NUMERICS", "VERSION"},
	}
	for _, n := range nodes {
		l.rows = append(l.rows, []string{
			n.GetName(), health.NodeState(n, time.Now()), strconv.Itoa(int(n.GetTasks())),
			fmt.Sprintf("%.1f of %.1f", float64(n.GetUsed().GetCpuMillis())/1000, float64(n.GetCapacity().GetCpuMillis())/1000),
			fmt.Sprintf("%s of %s", humanize.Bytes(n.GetUsed().GetMemoryBytes()), humanize.Bytes(n.GetCapacity().GetMemoryBytes())),
			usedDevices(n), strings.Join(labelsOf(n), " "), n.GetHost(), n.GetNumerics(), n.GetVersion(),
		})
	}
	if slices.ContainsFunc(nodes, func(n *weirv1.Node) bool { return n.GetFault() != nil }) {
		l.head = slices.Insert(l.head, l.narrow, "REASON")
		for i, n := range nodes {
			l.rows[i] = slices.Insert(l.rows[i], l.narrow, cmp.Or(n.GetFault().GetReason(), "-"))
		}
		l.narrow++
	}
	return l
}

// usedDevices says how many devices of each kind are in use, as in "3 of 4 GPUs".
func usedDevices(n *weirv1.Node) string {
	var all []string
	used := schedule.FromProto(n.GetUsed())
	for kind, count := range schedule.FromProto(n.GetCapacity()).Devices() {
		all = append(all, fmt.Sprintf("%d of %s", used.DevicesOf(kind), schedule.FormatDevices(kind, count)))
	}
	return cmp.Or(strings.Join(all, ", "), "-")
}

// labelsOf returns the labels of a node as people give them, but for its name.
func labelsOf(n *weirv1.Node) (labels []string) {
	all := schedule.Labels(n)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if name != "name" {
			labels = append(labels, name+"="+all[name])
		}
	}
	return labels
}

func newLabelNodeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "label NODE NAME=VALUE...",
		Short: "Set or remove node labels",
		Long: `Set labels on a node. A step with 'where: {NAME: VALUE}' runs only on nodes with that label.
To remove a label, append a hyphen to its name, as in 'zone-'.

Labels set with this command override those from 'weir agent --label' and persist across
agent restarts.`,
		Example: `  weir node label host3 gpu=h100 zone=a
  weir node label host3 zone-`,
		Args: cobra.MinimumNArgs(2),
		RunE: runLabelNode,
	}
}

func runLabelNode(cmd *cobra.Command, args []string) error {
	labels := make(map[string]string)
	for _, text := range args[1:] {
		name, value, given := strings.Cut(text, "=")
		if !given {
			var away bool
			if name, away = strings.CutSuffix(text, "-"); !away {
				return usageError("invalid label %q; use NAME=VALUE, or NAME- to remove a label", text)
			}
		}
		labels[name] = value
	}
	return withCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		response, err := client.LabelNode(ctx, &weirv1.LabelNodeRequest{Node: args[0], Labels: labels})
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "labels of %s: %s\n", args[0], strings.Join(labelsOf(response.GetNode()), " "))
		return err
	})
}

func newDrainCommand() *cobra.Command {
	var opts drainOptions
	cmd := &cobra.Command{
		Use:   "drain NODE",
		Short: "Drain a node for maintenance without losing work",
		Long: `Stop scheduling work on a node and move its tasks away. Training jobs and serving processes
move to other nodes as soon as there is capacity. Moving does not affect training results.
Command steps run to completion. With --deadline, command steps that are still running at
the deadline are stopped; they restart on another node if their settings allow restarts or
retries.

'weir node drain' waits until the node is empty. You can then stop its agent.`,
		Example: `  weir node drain host3
  weir node drain host3 --deadline 30m`,
		Args: cobra.ExactArgs(1),
		RunE: connected(opts.run),
	}
	cmd.Flags().DurationVar(&opts.deadline, "deadline", 0, "how long command steps can keep running on the node, such as 30m (default: until they finish)")
	cmd.Flags().StringVar(&opts.reason, "reason", "", "reason for the drain, shown by 'weir sinfo -R'")
	cmd.Flags().BoolVar(&opts.atOnce, "no-wait", false, "return without waiting until the node is empty")
	return cmd
}

type drainOptions struct {
	deadline time.Duration
	atOnce   bool
	reason   string
}

func (opts *drainOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	request := &weirv1.DrainNodeRequest{Node: args[0], Reason: opts.reason}
	if cmd.Flags().Changed("deadline") {
		request.Deadline = durationpb.New(opts.deadline)
	}
	response, err := client.DrainNode(ctx, request)
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	if opts.atOnce && response.GetNode().GetTasks() > 0 {
		_, err = fmt.Fprintf(out, "%s is draining (tasks left: %d); check its progress with 'weir node ls'\n", args[0], response.GetNode().GetTasks())
		return err
	}
	return awaitDrained(ctx, client, out, args[0])
}

// drainPause is the time between two looks at a node that is drained.
const drainPause = 500 * time.Millisecond

// awaitDrained returns when a node has nothing left, and says what it has until then whenever that changes.
func awaitDrained(ctx context.Context, client weirv1.ControlClient, out io.Writer, name string) error {
	ticker := time.NewTicker(drainPause)
	defer ticker.Stop()
	for said := ""; ; {
		cluster, err := client.ShowCluster(ctx, &weirv1.ShowClusterRequest{})
		if err != nil {
			return err
		}
		var left []string
		for _, n := range cluster.GetNodes() {
			if n.GetNode().GetName() == name {
				for _, work := range n.GetWork() {
					left = append(left, work.GetName())
				}
			}
		}
		if len(left) == 0 {
			_, err := fmt.Fprintf(out, "%s is drained; you can stop its agent, or return it to service with 'weir node undrain %[1]s'\n", name)
			return err
		}
		if now := strings.Join(left, ", "); now != said {
			said = now
			if _, err := fmt.Fprintf(out, "still on %s: %s\n", name, now); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-ticker.C:
		}
	}
}

func newUndrainCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "undrain NODE",
		Short:   "Return a drained node to service",
		Example: "  weir node undrain host3",
		Args:    cobra.ExactArgs(1),
		RunE: connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			if _, err := client.UndrainNode(ctx, &weirv1.UndrainNodeRequest{Node: args[0]}); err != nil {
				return err
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s accepts new work\n", args[0])
			return err
		}),
	}
}

func newRemoveNodeCommand() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "rm NODE",
		Short: "Remove a node from the cluster permanently",
		Long: `Remove a node permanently. It can rejoin only with a new join token.

If the node is in service, drain it first. With --force, its tasks are stopped immediately
and recover on other nodes, as after a node failure.

Disconnected nodes disappear from the list automatically after a day.`,
		Example: `  weir node drain host3 && weir node rm host3
  weir node rm host3 --force`,
		Args: cobra.ExactArgs(1),
		RunE: connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			if _, err := client.RemoveNode(ctx, &weirv1.RemoveNodeRequest{Node: args[0], RequestId: newRequestID(), Force: force}); err != nil {
				return err
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "removed node %s\n", args[0])
			return err
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "stop the node's tasks immediately")
	return cmd
}
