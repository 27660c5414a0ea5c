package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weir-ml/weir/agent"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/daemon"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/queue"
	"github.com/weir-ml/weir/cmd/weir/internal/devcluster"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/host/sandbox"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/internal/security/login"
)

// finding is the result of one check of 'weir doctor'.
type finding struct {
	Check string `json:"check"`
	// State is "ok", "warning" or "error".
	State  string `json:"state"`
	Detail string `json:"detail"`
}

// NewDoctorCommand returns the command 'weir doctor'.
func NewDoctorCommand() *cobra.Command {
	var opts doctorOptions
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check this machine and the cluster for problems",
		Example: `  weir doctor
  weir doctor --cluster`,
		Args: cobra.NoArgs,
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.directory, "dir", "", "data directory to check (default: the one that 'weir dev' uses)")
	cmd.Flags().BoolVar(&opts.cluster, "cluster", false,
		"check every machine in the cluster: blob store access, clock, disk, connectivity, Weir version and certificate")
	output.AddFlag(cmd, &opts.format)
	return cmd
}

type doctorOptions struct {
	format    output.Format
	directory string
	cluster   bool
}

func (opts *doctorOptions) run(cmd *cobra.Command, _ []string) error {
	if opts.cluster {
		return checkAllMachines(cmd.Context(), cmd.OutOrStdout(), opts.format)
	}
	if opts.directory == "" {
		var err error
		if opts.directory, err = devcluster.DefaultDir(); err != nil {
			return err
		}
	}
	findings := slices.Concat([]finding{
		checkBinary(), checkResources(), checkDisk(opts.directory), checkFsync(opts.directory), checkClock(), checkIsolation(), checkDevPorts(),
	}, checkSandbox(), checkCluster(cmd.Context()))
	err := opts.format.Write(cmd.OutOrStdout(), findings, func(w io.Writer) error {
		marks := map[string]string{"ok": "✓", "warning": "!", "error": "✗"}
		for _, f := range findings {
			fmt.Fprintf(w, "%s %-10s %s\n", marks[f.State], f.Check, f.Detail)
		}
		return nil
	})
	if err == nil && slices.ContainsFunc(findings, func(f finding) bool { return f.State == "error" }) {
		return exitcode.Silent(exitcode.Failed)
	}
	return err
}

func checkBinary() finding {
	v := cmdline.CurrentVersion()
	return finding{"program", "ok", fmt.Sprintf("weir %s on %s, kernels %s, numerics %s", v.Version, v.Platform, v.CPU, v.Numerics)}
}

func checkResources() finding {
	r, err := agent.DetectResources()
	if err != nil {
		return finding{"machine", "error", err.Error()}
	}
	f := finding{"machine", "ok", fmt.Sprintf("%.1f cores and %s of memory for tasks", float64(r.GetCpuMillis())/1000, humanize.Bytes(r.GetMemoryBytes()))}
	if r.GetMemoryBytes() < 1<<30 {
		f.State = "warning"
		f.Detail = f.Detail + "; even a small training job needs 1 GiB"
	}
	return f
}

// existingAncestor returns path or its nearest ancestor that is an existing directory. A data directory does not exist
// before the first start.
func existingAncestor(path string) string {
	for {
		if info, err := os.Stat(path); (err == nil && info.IsDir()) || path == filepath.Dir(path) {
			return path
		}
		path = filepath.Dir(path)
	}
}

func checkDisk(directory string) finding {
	const minFreeBytes = 5 << 30
	var s unix.Statfs_t
	dir := existingAncestor(directory)
	if err := unix.Statfs(dir, &s); err != nil {
		return finding{"disk", "error", fmt.Sprintf("%s: %v", dir, err)}
	}
	free := s.Bavail * uint64(s.Bsize)
	f := finding{"disk", "ok", fmt.Sprintf("%s free in %s", humanize.Bytes(free), dir)}
	if free < minFreeBytes {
		f.State = "warning"
		f.Detail = f.Detail + "; coordinators stop writing when the disk is full"
	}
	return f
}

// checkFsync measures the fsync latency, which every Raft commit waits for.
func checkFsync(directory string) finding {
	const (
		numWrites     = 50
		slowThreshold = 50 * time.Millisecond
	)
	file, err := os.CreateTemp(existingAncestor(directory), ".weir-doctor-")
	if err != nil {
		return finding{"fsync", "error", err.Error()}
	}
	defer os.Remove(file.Name())
	defer file.Close()
	times := make([]time.Duration, numWrites)
	block := make([]byte, 4096)
	for i := range times {
		start := time.Now()
		if _, err := file.Write(block); err != nil {
			return finding{"fsync", "error", err.Error()}
		}
		if err := file.Sync(); err != nil {
			return finding{"fsync", "error", err.Error()}
		}
		times[i] = time.Since(start)
	}
	slices.Sort(times)
	median := times[numWrites/2].Round(time.Microsecond)
	maximum := times[numWrites-1].Round(time.Microsecond)
	f := finding{"fsync", "ok", fmt.Sprintf("median %s, maximum %s over %d writes", median, maximum, numWrites)}
	if times[numWrites/2] > slowThreshold {
		f.State = "warning"
		f.Detail = f.Detail + "; this latency is added to every coordinator write"
	}
	return f
}

// checkIsolation tests for cgroup support as an agent does, by creating a cgroup.
func checkIsolation() finding {
	groups, err := agent.OpenCgroups(false)
	if err != nil {
		return finding{"isolation", "warning", fmt.Sprintf("cgroups are unavailable (%v): %s", err, daemon.NoCgroupsWarning)}
	}
	if err := groups.Close(); err != nil {
		return finding{"isolation", "error", err.Error()}
	}
	return finding{"isolation", "ok", "each task gets its own cgroup under " + filepath.Dir(groups.String())}
}

// checkSandbox reports whether an agent on this machine could give runs their own namespaces. The check requires root.
func checkSandbox() []finding {
	if !uid.CanSwitch() {
		return nil
	}
	if err := sandbox.Probe(); err != nil {
		return []finding{{"sandbox", "warning", fmt.Sprintf("runs would share the host's /tmp, /dev/shm and process list: %v", err)}}
	}
	return []finding{{"sandbox", "ok", "mount and PID namespaces are available for runs that have their own user ID"}}
}

func checkDevPorts() finding {
	current, err := login.Load()
	if err == nil && len(current.Addresses) > 0 {
		return finding{"ports", "ok", "a cluster is already configured at " + strings.Join(current.Addresses, ", ")}
	}
	for port := 7070; port < 7070+2*devcluster.NumCoordinators; port++ {
		if devcluster.CheckPorts([]int{port}, "") != nil {
			return finding{"ports", "warning", fmt.Sprintf("port %d is in use; start 'weir dev' with --port 0 or a different --port", port)}
		}
	}
	return finding{"ports", "ok", fmt.Sprintf("7070 to %d are free for 'weir dev'", 7070+2*devcluster.NumCoordinators-1)}
}

// checkCluster returns the coordinators' assessment of the current cluster, and warnings about its settings.
func checkCluster(ctx context.Context) []finding {
	current, err := login.Load()
	if err != nil {
		return []finding{{"cluster", "error", err.Error()}}
	}
	if len(current.Addresses) == 0 {
		return []finding{{"cluster", "ok", "no cluster is configured; start one with 'weir dev'"}}
	}
	var cluster *weirv1.ShowClusterResponse
	var settings []finding
	err = current.With(ctx, func(ctx context.Context, client weirv1.ControlClient) (err error) {
		if cluster, err = client.ShowCluster(ctx, &weirv1.ShowClusterRequest{}); err != nil {
			return err
		}
		if warning := queue.PreemptionWarning(ctx, client); warning != "" {
			settings = append(settings, finding{"preemption", "warning", warning})
		}
		for _, f := range checkBuckets(ctx, client) {
			settings = append(settings, finding{f.Check, f.State, f.Text})
		}
		return nil
	})
	if err != nil {
		return []finding{{"cluster", "error", strings.ReplaceAll(err.Error(), "\n", " ")}}
	}
	return append(clusterFindings(cluster, cmdline.CurrentVersion().Version), settings...)
}

// clusterFindings converts the coordinators' findings and sorts them by check. It adds a warning if the cluster's
// version differs from clientVersion.
func clusterFindings(cluster *weirv1.ShowClusterResponse, clientVersion string) (findings []finding) {
	for _, f := range cluster.GetFindings() {
		found := finding{f.GetAbout(), f.GetState(), strings.ReplaceAll(f.GetText(), "\n", "\n             ")}
		if f.GetAbout() == "coordinators" {
			found.Check = "cluster"
			if cluster.GetVersion() != clientVersion {
				found.State = cmp.Or(strings.TrimPrefix(found.State, "ok"), "warning")
				found.Detail = found.Detail + ", but this client is " + clientVersion
			}
		}
		findings = append(findings, found)
	}
	slices.SortFunc(findings, func(a, b finding) int { return cmp.Compare(a.Check, b.Check) })
	return findings
}

// uncheckedNote describes what cannot be checked from inside the cluster.
const uncheckedNote = "whether your applications can reach the serving port of the nodes (default 8000), and users the coordinators (default 7070)"

// checkAllMachines runs diagnostics on every machine of the cluster and prints the findings.
func checkAllMachines(ctx context.Context, out io.Writer, format output.Format) error {
	if err := format.Validate(); err != nil {
		return err
	}
	var findings []*weirv1.Examined
	err := login.WithCluster(ctx, func(ctx context.Context, client weirv1.ControlClient) (err error) {
		findings, err = examineCluster(ctx, client)
		if status.Code(err) == codes.Unavailable { // The leader has changed, as it does when its store hangs.
			findings, err = examineCluster(ctx, client)
		}
		if err != nil {
			return err
		}
		findings = append(findings, checkBuckets(ctx, client)...)
		if warning := queue.PreemptionWarning(ctx, client); warning != "" {
			findings = append(findings, &weirv1.Examined{About: "cluster", Check: "preemption", State: "warning", Text: warning})
		}
		return nil
	})
	if err != nil {
		return err
	}
	slices.SortStableFunc(findings, func(a, b *weirv1.Examined) int {
		return cmp.Or(cmp.Compare(a.About, b.About), cmp.Compare(a.Check, b.Check))
	})
	if err := format.Write(out, output.Messages(findings), func(w io.Writer) error { return printMachineFindings(w, findings) }); err != nil {
		return err
	}
	if slices.ContainsFunc(findings, func(f *weirv1.Examined) bool { return f.State == "error" }) {
		return exitcode.Silent(exitcode.Failed)
	}
	return nil
}

// examineCluster collects the findings that the leader streams.
func examineCluster(ctx context.Context, client weirv1.ControlClient) (findings []*weirv1.Examined, err error) {
	stream, err := client.ExamineCluster(ctx, &weirv1.ExamineClusterRequest{})
	for err == nil {
		var page *weirv1.ExamineClusterResponse
		page, err = stream.Recv()
		findings = append(findings, page.GetFindings()...)
	}
	if errors.Is(err, io.EOF) {
		return findings, nil
	}
	return nil, err
}

// printMachineFindings prints a line for each machine, followed by one for each of its problems. findings must be
// sorted by machine.
func printMachineFindings(w io.Writer, findings []*weirv1.Examined) error {
	var unknown []string
	for len(findings) > 0 {
		machine := findings[0].About
		end := slices.IndexFunc(findings, func(f *weirv1.Examined) bool { return f.About != machine })
		if end < 0 {
			end = len(findings)
		}
		var passed, problems []string
		mark := "✓"
		for _, f := range findings[:end] {
			switch f.State {
			case "ok":
				passed = append(passed, f.Check)
			case "unknown":
				unknown = append(unknown, fmt.Sprintf("%s of %s: %s", f.Check, machine, f.Text))
			case "error":
				mark = "✗"
				problems = append(problems, fmt.Sprintf("  ✗ %s: %s", f.Check, f.Text))
			default:
				if mark == "✓" {
					mark = "!"
				}
				problems = append(problems, fmt.Sprintf("  ! %s: %s", f.Check, f.Text))
			}
		}
		line := mark + " " + machine
		if len(passed) > 0 {
			line += ": " + strings.Join(passed, ", ") + " ok"
		}
		if _, err := fmt.Fprintln(w, strings.Join(append([]string{line}, problems...), "\n")); err != nil {
			return err
		}
		findings = findings[end:]
	}
	return output.Println(w, "\nNot checked:\n  "+strings.Join(append(unknown, uncheckedNote), "\n  "))
}
