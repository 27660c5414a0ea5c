package registry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/humanize"
)

// NewCheckpointCommand returns the command 'weir checkpoint'.
func NewCheckpointCommand() *cobra.Command {
	list := cmdline.NewList("ls [RUN]", "List checkpoints", cobra.MaximumNArgs(1), listCheckpoints)
	list.Example = "  weir checkpoint ls\n  weir checkpoint ls 12"
	var format output.Format
	show := &cobra.Command{
		Use:   "show CHECKPOINT",
		Short: "Show the contents of a checkpoint",
		Long: `Show the training step, digest, size and partitions of a checkpoint.
'weir checkpoint ls' lists the names.` + directAccessHelp,
		Example: `  weir checkpoint show 01MAS6GX8M7YJRMFWYPKPNZWHY/train/000000000144-1`,
		Args:    cobra.ExactArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			return showCheckpoint(ctx, client, cmd.OutOrStdout(), format, args[0])
		}),
	}
	output.AddFlag(show, &format)
	verify := &cobra.Command{
		Use:     "verify CHECKPOINT",
		Short:   "Verify the integrity of a checkpoint",
		Long:    `Read an entire checkpoint and verify every digest.` + directAccessHelp,
		Example: `  weir checkpoint verify 01MAS6GX8M7YJRMFWYPKPNZWHY/train/000000000144-1`,
		Args:    cobra.ExactArgs(1),
		RunE:    cmdline.Connected(verifyCheckpoint),
	}
	var keepModels bool
	remove := &cobra.Command{
		Use:   "rm RUN",
		Short: "Delete the checkpoints of a finished run, and keep the run",
		Long: `Delete all checkpoints of a finished run and its child runs. This cannot be undone. The runs
keep their output files, logs and metrics, but a retry or a fork trains from the first step.

The model of a 'train' step is a checkpoint, so it is deleted too. Checkpoints cannot be
deleted while a model version, a deployment, a schedule or an active run depends on their run.
With --keep-models, the versions stay and keep serving, but a warm start from one of them needs
'optimizer_state: false'. If the command is interrupted, repeat it.`,
		Example: `  weir checkpoint rm 12
  weir checkpoint rm 12 --keep-models`,
		Args: cobra.ExactArgs(1),
		RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			return removeCheckpoints(ctx, cmd, client, args, keepModels)
		}),
	}
	remove.Flags().BoolVar(&keepModels, "keep-models", false, "delete the checkpoints even if model versions were exported from them")
	return cmdline.NewGroup("checkpoint", "List, inspect, verify and delete checkpoints", list, show, verify, remove)
}

func removeCheckpoints(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string, keepModels bool) error {
	if strings.Contains(args[0], "/") {
		return exitcode.Usagef("%s: a single checkpoint cannot be deleted; give a run, to delete all of its checkpoints", args[0])
	}
	found, err := client.GetRun(ctx, &weirv1.GetRunRequest{Run: args[0]})
	if err != nil {
		return err
	}
	number := strconv.FormatUint(found.GetRun().GetNumber(), 10) // The audit log records the name as given.
	response, err := client.RemoveCheckpoints(ctx, &weirv1.RemoveCheckpointsRequest{RequestId: cmdline.NewRequestID(), Run: number, KeepModels: keepModels})
	if err != nil {
		return err
	}
	return output.Printf(cmd.OutOrStdout(), "removed %s of run %s\n", humanize.Amount(int(response.GetCount()), "checkpoint"), number)
}

func listCheckpoints(ctx context.Context, client weirv1.ControlClient, args []string) (output.List, error) {
	response, err := client.ListCheckpoints(ctx, &weirv1.ListCheckpointsRequest{Run: cmdline.OptionalArg(args)})
	l := output.List{
		Value:        output.Messages(response.GetCheckpoints()),
		EmptyMessage: "no checkpoints yet; they are written by training jobs and by commands that call weir.checkpoint()",
		Header:       []string{"CHECKPOINT", "STEP", "DIGEST", "SIZE", "STORED", "COMMITTED"},
	}
	for _, c := range response.GetCheckpoints() {
		l.Rows = append(l.Rows, []string{
			checkpointName(c), strconv.FormatUint(stepOf(c), 10), output.ShortDigest(c.GetModelDigest()),
			humanize.Bytes(c.GetRawBytes()), humanize.Bytes(c.GetStoredBytes()), output.Age(c.GetCommittedAt(), time.Now()),
		})
	}
	return l, err
}

func showCheckpoint(ctx context.Context, client weirv1.ControlClient, out io.Writer, format output.Format, name string) error {
	if c, err := findCommandCheckpoint(ctx, client, name); err != nil {
		return err
	} else if c != nil {
		return format.Write(out, c, func(w io.Writer) error { return printCommandCheckpoint(w, c) })
	}
	return withCheckpoint(ctx, client, name, func(_ blob.Store, m *checkpoint.Manifest) error {
		return format.Write(out, m, func(w io.Writer) error { return printManifest(w, m) })
	})
}

func verifyCheckpoint(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	if c, err := findCommandCheckpoint(ctx, client, args[0]); err != nil {
		return err
	} else if c != nil {
		return verifyCommandCheckpoint(ctx, client, cmd.OutOrStdout(), c)
	}
	return withCheckpoint(ctx, client, args[0], func(store blob.Store, m *checkpoint.Manifest) error {
		if err := m.Verify(ctx, store); err != nil {
			return err
		}
		return output.Printf(cmd.OutOrStdout(), "checkpoint %s is intact: step %d, model digest %s\n", args[0], m.Version, m.ModelDigest)
	})
}

const (
	checkpointPrefix = "checkpoints/"
	manifestSuffix   = ".json"
)

const directAccessHelp = `

This command is for cluster admins. It reads the blob store directly, which requires
credentials with access to the data of all teams. 'weir checkpoint ls' and 'weir model pull'
go through the coordinators and do not need these credentials.`

// errAdminsOnly replaces the usual advice to set credentials, because ordinary users must not have credentials for the
// store.
var errAdminsOnly = errors.New("blob store: no access; this command reads the store directly and needs credentials for the whole store; " +
	"use 'weir checkpoint ls' for steps, digests and sizes, or 'weir model pull' for an exported model")

// explainStoreAccess returns errAdminsOnly for a lack of access to the store, and other errors unchanged.
func explainStoreAccess(err error) error {
	if bucket.IsAccessError(err) {
		return errAdminsOnly
	}
	return err
}

// stepOf returns the training step of a checkpoint, or the number of the save if a command has not committed a step.
func stepOf(c *weirv1.Checkpoint) uint64 {
	if c.CommittedStep != nil {
		return *c.CommittedStep
	}
	return c.Version
}

// checkpointName returns the name that users see: the manifest's key without the common prefix and suffix.
func checkpointName(c *weirv1.Checkpoint) string {
	if c.GetFile() != "" {
		return path.Dir(strings.TrimPrefix(c.GetManifest(), checkpointPrefix))
	}
	return strings.TrimSuffix(strings.TrimPrefix(c.GetManifest(), checkpointPrefix), manifestSuffix)
}

// findCommandCheckpoint returns the checkpoint of a command with this name, or nil if there is none.
func findCommandCheckpoint(ctx context.Context, client weirv1.ControlClient, name string) (*weirv1.Checkpoint, error) {
	run, _, _ := strings.Cut(name, "/")
	response, err := client.ListCheckpoints(ctx, &weirv1.ListCheckpointsRequest{Run: run})
	if status.Code(err) == codes.NotFound {
		return nil, nil
	}
	for _, c := range response.GetCheckpoints() {
		if c.GetFile() != "" && checkpointName(c) == name {
			return c, nil
		}
	}
	return nil, err
}

// verifyCommandCheckpoint downloads the checkpoint of a command step to a temporary directory, which verifies its
// digest.
func verifyCommandCheckpoint(ctx context.Context, client weirv1.ControlClient, w io.Writer, c *weirv1.Checkpoint) error {
	store, err := openStorage(ctx, client)
	if err != nil {
		return err
	}
	defer store.Close()
	dir, err := os.MkdirTemp("", "weir-verify-*")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if _, _, err := command.Fetch(ctx, store, []*weirv1.Checkpoint{c}, dir); err != nil {
		return explainStoreAccess(err)
	}
	return output.Printf(w, "checkpoint %s is intact: %s, sha256 %s\n", checkpointName(c), c.GetFile(), c.GetModelDigest())
}

func printCommandCheckpoint(w io.Writer, c *weirv1.Checkpoint) error {
	return output.Printf(w, "job        %s\nstep       %d\nfile       %s\nsha256     %s\nsize       %s, %s stored\ncommitted  %s\n",
		c.GetTraining(), stepOf(c), c.GetFile(), c.GetModelDigest(), humanize.Bytes(c.GetRawBytes()), humanize.Bytes(c.GetStoredBytes()),
		c.GetCommittedAt().AsTime().Local().Format(time.DateTime))
}

// openStorage opens the cluster's blob store directly, with the user's own credentials.
func openStorage(ctx context.Context, client weirv1.ControlClient) (blob.Store, error) {
	cluster, err := client.GetCluster(ctx, &weirv1.GetClusterRequest{})
	if err != nil {
		return nil, err
	}
	store, err := bucket.Open(ctx, cluster.GetStorage())
	if err != nil {
		return nil, explainStoreAccess(fmt.Errorf("open the blob store: %w", err))
	}
	return store, nil
}

// withCheckpoint calls f with the cluster's blob store and the manifest of the named checkpoint.
func withCheckpoint(ctx context.Context, client weirv1.ControlClient, name string, f func(blob.Store, *checkpoint.Manifest) error) error {
	store, err := openStorage(ctx, client)
	if err != nil {
		return err
	}
	defer store.Close()
	manifest, err := checkpoint.Read(ctx, store, checkpointPrefix+name+manifestSuffix)
	if err != nil {
		return explainStoreAccess(fmt.Errorf("checkpoint %s: %w; 'weir checkpoint ls' lists the names", name, err))
	}
	return explainStoreAccess(f(store, manifest))
}

func printManifest(w io.Writer, m *checkpoint.Manifest) error {
	raw, stored := m.Sizes()
	fmt.Fprintf(w, "job           %s\nstep          %d (lineage %d)\nmodel digest  %s\n"+
		"numerics      %s\nparameters    %d in %s\nsize          %s, %s stored\ncommitted     %s\n\n",
		m.Training, m.Version, m.Lineage, m.ModelDigest, m.Numerics, m.NumParameters(), humanize.Amount(len(m.Parts), "partition"),
		humanize.Bytes(uint64(raw)), humanize.Bytes(uint64(stored)), m.Created.Local().Format(time.DateTime))
	rows := [][]string{{"PARTITION", "FIRST", "VALUES", "CHUNKS", "STORED"}}
	for _, part := range m.Parts {
		_, stored := part.Sizes()
		rows = append(rows, []string{
			strconv.Itoa(int(part.Partition)), strconv.Itoa(part.First), strconv.Itoa(part.Values),
			strconv.Itoa(part.NumChunks()), humanize.Bytes(uint64(stored)),
		})
	}
	return output.Table(w, rows)
}
