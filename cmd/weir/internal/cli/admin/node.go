package admin

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/bootstrap"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/health"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/state/access"
	"github.com/weir-ml/weir/state/schedule"
	"google.golang.org/protobuf/types/known/durationpb"
)

// NewNodeCommand returns the command 'weir node'.
func NewNodeCommand() *cobra.Command {
	list := func(ctx context.Context, client weirv1.ControlClient, _ []string) (output.List, error) {
		response, err := client.ListNodes(ctx, &weirv1.ListNodesRequest{})
		return listNodes(response.GetNodes()), err
	}
	return cmdline.NewGroup("node", "List, add, label, drain and remove nodes",
		cmdline.WithExamples(cmdline.NewList("ls", "List nodes with their capacity and usage", cobra.NoArgs, list), "weir node ls", "weir node ls -o wide"),
		newDrainCommand(), newUndrainCommand(), newLabelNodeCommand(), newRemoveNodeCommand(), newNodeTokenCommand())
}

func listNodes(nodes []*weirv1.Node) output.List {
	l := output.List{
		Value: output.Messages(nodes), EmptyMessage: "no nodes; run 'weir node token' to get the command that joins a machine", DefaultColumns: 6,
		Header: []string{"NODE", "STATE", "TASKS", "CPU", "MEMORY", "DEVICES", "LABELS", "HOST", "NUMERICS", "VERSION"},
	}
	for _, n := range nodes {
		l.Rows = append(l.Rows, []string{
			n.GetName(), health.NodeState(n, time.Now()), strconv.Itoa(int(n.GetTasks())),
			fmt.Sprintf("%.1f of %.1f", float64(n.GetUsed().GetCpuMillis())/1000, float64(n.GetCapacity().GetCpuMillis())/1000),
			fmt.Sprintf("%s of %s", humanize.Bytes(n.GetUsed().GetMemoryBytes()), humanize.Bytes(n.GetCapacity().GetMemoryBytes())),
			usedDevices(n), strings.Join(labelsOf(n), " "), n.GetHost(), n.GetNumerics(), n.GetVersion(),
		})
	}
	if slices.ContainsFunc(nodes, func(n *weirv1.Node) bool { return health.Fault(n) != "" }) {
		l.Header = slices.Insert(l.Header, l.DefaultColumns, "REASON")
		for i, n := range nodes {
			l.Rows[i] = slices.Insert(l.Rows[i], l.DefaultColumns, output.OrDash(health.Fault(n)))
		}
		l.DefaultColumns++
	}
	return l
}

// usedDevices formats how many devices of each kind are in use, as in "3 of 4 GPUs".
func usedDevices(n *weirv1.Node) string {
	var all []string
	used := schedule.FromProto(n.GetUsed())
	for kind, count := range schedule.FromProto(n.GetCapacity()).Devices() {
		all = append(all, fmt.Sprintf("%d of %s", used.DevicesOf(kind), schedule.FormatDevices(kind, count)))
	}
	return output.Join(all)
}

// labelsOf returns a node's labels as sorted NAME=VALUE strings, without the implicit label "name".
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
		RunE: labelNode,
	}
}

func labelNode(cmd *cobra.Command, args []string) error {
	labels := make(map[string]string)
	for _, text := range args[1:] {
		name, value, hasValue := strings.Cut(text, "=")
		if !hasValue {
			var remove bool
			if name, remove = strings.CutSuffix(text, "-"); !remove {
				return exitcode.Usagef("invalid label %q; use NAME=VALUE, or NAME- to remove a label", text)
			}
		}
		labels[name] = value
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		response, err := client.LabelNode(ctx, &weirv1.LabelNodeRequest{Node: args[0], Labels: labels})
		if err != nil {
			return err
		}
		return output.Printf(cmd.OutOrStdout(), "labels of %s: %s\n", args[0], strings.Join(labelsOf(response.GetNode()), " "))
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

'weir node drain' waits until the node is empty. You can then stop its agent.

With --gpu, only that GPU is withheld from new tasks. A task that is using it continues, and
the command does not wait.`,
		Example: `  weir node drain host3
  weir node drain host3 --deadline 30m
  weir node drain host3 --gpu GPU-1c0ffee0-1111-2222-3333-444455556666 --reason overheats`,
		Args: cobra.ExactArgs(1),
		RunE: cmdline.Connected(opts.run),
	}
	cmd.Flags().DurationVar(&opts.deadline, "deadline", 0, "how long command steps can keep running on the node, such as 30m (default: until they finish)")
	cmd.Flags().StringVar(&opts.reason, "reason", "", "reason for the drain, shown by 'weir sinfo -R'")
	cmd.Flags().BoolVar(&opts.noWait, "no-wait", false, "return without waiting until the node is empty")
	cmd.Flags().StringVar(&opts.gpu, "gpu", "", "withhold only the GPU with this id, as tasks see it in CUDA_VISIBLE_DEVICES")
	cmd.MarkFlagsMutuallyExclusive("gpu", "deadline")
	return cmd
}

type drainOptions struct {
	deadline time.Duration
	noWait   bool
	reason   string
	gpu      string
}

func (opts *drainOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	if cmd.Flags().Changed("gpu") {
		return withholdGPU(ctx, client, cmd.OutOrStdout(), &weirv1.WithholdGpuRequest{Node: args[0], Gpu: opts.gpu, Reason: opts.reason})
	}
	request := &weirv1.DrainNodeRequest{Node: args[0], Reason: opts.reason}
	if cmd.Flags().Changed("deadline") {
		request.Deadline = durationpb.New(opts.deadline)
	}
	response, err := client.DrainNode(ctx, request)
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	if opts.noWait && response.GetNode().GetTasks() > 0 {
		return output.Printf(out, "%s is draining (tasks left: %d); check its progress with 'weir node ls'\n", args[0], response.GetNode().GetTasks())
	}
	return awaitDrained(ctx, client, out, args[0])
}

// withholdGPU withholds or releases a GPU, and prints its new state.
func withholdGPU(ctx context.Context, client weirv1.ControlClient, out io.Writer, request *weirv1.WithholdGpuRequest) error {
	if _, err := client.WithholdGpu(ctx, request); err != nil {
		return err
	}
	if request.Release {
		return output.Printf(out, "GPU %s of %s is in service\n", request.Gpu, request.Node)
	}
	return output.Printf(out, "GPU %s of %s is withheld from new tasks\n", request.Gpu, request.Node)
}

// drainPollInterval is the interval between checks of a draining node.
const drainPollInterval = 500 * time.Millisecond

// awaitDrained blocks until the node is empty, and prints its remaining work whenever that changes.
func awaitDrained(ctx context.Context, client weirv1.ControlClient, out io.Writer, name string) error {
	ticks := time.Tick(drainPollInterval)
	for printed := ""; ; {
		cluster, err := client.ShowCluster(ctx, &weirv1.ShowClusterRequest{})
		if err != nil {
			return err
		}
		var pending []string
		for _, n := range cluster.GetNodes() {
			if n.GetNode().GetName() == name {
				for _, work := range n.GetWork() {
					pending = append(pending, work.GetName())
				}
			}
		}
		if len(pending) == 0 {
			return output.Printf(out, "%s is drained; you can stop its agent, or return it to service with 'weir node undrain %[1]s'\n", name)
		}
		if remaining := strings.Join(pending, ", "); remaining != printed {
			printed = remaining
			if _, err := fmt.Fprintf(out, "still on %s: %s\n", name, remaining); err != nil {
				return err
			}
		}
		if !wait.Tick(ctx, ticks) {
			return context.Cause(ctx)
		}
	}
}

func newUndrainCommand() *cobra.Command {
	var gpu string
	cmd := &cobra.Command{
		Use:     "undrain NODE",
		Short:   "Return a drained node or a withheld GPU to service",
		Example: "  weir node undrain host3",
		Args:    cobra.ExactArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			if cmd.Flags().Changed("gpu") {
				return withholdGPU(ctx, client, cmd.OutOrStdout(), &weirv1.WithholdGpuRequest{Node: args[0], Gpu: gpu, Release: true})
			}
			if _, err := client.UndrainNode(ctx, &weirv1.UndrainNodeRequest{Node: args[0]}); err != nil {
				return err
			}
			nodes, _ := client.ListNodes(ctx, &weirv1.ListNodesRequest{}) // The node is back in service even if this fails.
			var except string
			for _, node := range nodes.GetNodes() {
				if node.Name == args[0] && len(node.WithheldGpus) > 0 {
					except = ", except on its withheld GPUs; return each with --gpu"
				}
			}
			return output.Printf(cmd.OutOrStdout(), "%s accepts new work%s\n", args[0], except)
		}),
	}
	cmd.Flags().StringVar(&gpu, "gpu", "", "return only the GPU with this id, as 'weir node ls' shows it")
	return cmd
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
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			if _, err := client.RemoveNode(ctx, &weirv1.RemoveNodeRequest{Node: args[0], RequestId: cmdline.NewRequestID(), Force: force}); err != nil {
				return err
			}
			return output.Printf(cmd.OutOrStdout(), "removed node %s\n", args[0])
		}),
	}
	cmd.Flags().BoolVar(&force, "force", false, "stop the node's tasks immediately")
	return cmd
}

func newNodeTokenCommand() *cobra.Command {
	var opts nodeTokenOptions
	cmd := &cobra.Command{
		Use:   "token",
		Short: "Print the command that joins a machine to the cluster",
		Long: `Create a join token and print the command to run on the joining machine. By default, the
token is valid for one day, and any number of nodes can use it.

With --coordinator, the token adds one coordinator. It can be used once, within an hour.
Keep it private: it gives access to the cluster secret.

'weir node token ls' lists the valid tokens, and 'weir token rm' revokes one.`,
		Example: `  weir node token
  weir node token --coordinator

  # A long-lived token for a machine image
  weir node token --ttl 720h`,
		Args: cobra.NoArgs,
		RunE: cmdline.Connected(opts.run),
	}
	cmd.Flags().BoolVar(&opts.forCoordinator, "coordinator", false, "create a token for a coordinator instead of a node")
	cmd.Flags().DurationVar(&opts.ttl, "ttl", 0, "how long the token is valid, such as 2h (default: 24h, or 1h with --coordinator)")
	output.AddFlag(cmd, &opts.format)
	list := func(ctx context.Context, client weirv1.ControlClient, _ []string) (output.List, error) {
		response, err := client.ListTokens(ctx, &weirv1.ListTokensRequest{})
		return listJoinTokens(response.GetJoinTokens(), time.Now()), err
	}
	cmd.AddCommand(cmdline.WithExamples(cmdline.NewList("ls", "List the join tokens that are still valid", cobra.NoArgs, list), "weir node token ls"))
	return cmd
}

func listJoinTokens(tokens []*weirv1.JoinToken, now time.Time) output.List {
	l := output.List{
		Value: output.Messages(tokens), EmptyMessage: "no join tokens, or you are not a cluster admin",
		Header: []string{"TOKEN", "ADMITS", "EXPIRES IN", "AGE", "BY"}, DefaultColumns: 5,
	}
	for _, token := range tokens {
		l.Rows = append(l.Rows, []string{
			token.GetId(), token.GetRole(), output.Duration(token.GetExpiresAt().AsTime().Sub(now)),
			output.Age(token.GetCreatedAt(), now), output.OrDash(token.GetCreatedBy()),
		})
	}
	return l
}

type nodeTokenOptions struct {
	forCoordinator bool
	ttl            time.Duration
	format         output.Format
}

func (opts *nodeTokenOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, _ []string) error {
	request := &weirv1.CreateJoinTokenRequest{Role: access.RoleNode}
	if opts.forCoordinator {
		request.Role = access.RoleCoordinator
	}
	if opts.ttl != 0 {
		request.Ttl = durationpb.New(opts.ttl)
	}
	response, err := client.CreateJoinToken(ctx, request)
	if err != nil {
		return err
	}
	err = opts.format.Write(cmd.OutOrStdout(), response, func(w io.Writer) error {
		return output.Println(w, bootstrap.JoinCommand(request.Role, response))
	})
	if err == nil {
		explainToken(cmd.ErrOrStderr(), request.Role, response)
	}
	return err
}

// explainToken prints instructions for a join command. w is standard error, so that scripts can capture the command
// alone.
func explainToken(w io.Writer, role string, token *weirv1.CreateJoinTokenResponse) {
	expiry := token.GetExpiresAt().AsTime().Local().Format("2 Jan 15:04")
	if role == access.RoleCoordinator {
		fmt.Fprintf(w, "Run this on the new coordinator's machine. The token can be used once, until %s.\n", expiry)
	} else {
		fmt.Fprintf(w, "Run this on each machine that should join. The token is valid until %s.\n", expiry)
	}
	fmt.Fprintln(w, "Weir hides the token from the process list, but sudo does not: use a root shell, or pass it in WEIR_JOIN.")
	if host, _, err := net.SplitHostPort(token.GetCoordinators()[0]); err == nil && net.ParseIP(host).IsLoopback() {
		fmt.Fprintln(w, "Only this machine can join, because the coordinators listen on loopback. "+
			"To create a multi-machine cluster, use 'weir coordinator --host ADDRESS'.")
	}
}
