package admin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/bootstrap"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/transfer"
	"github.com/weir-ml/weir/coordinator"
	"github.com/weir-ml/weir/coordinator/backup"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/host/atomicfile"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/internal/humanize"
)

func newBackupCommand() *cobra.Command {
	var opts backupOptions
	cmd := &cobra.Command{
		Use:   "backup FILE|URL",
		Short: "Back up the cluster state while the cluster is running",
		Long: `Write a snapshot of the coordinators' state: runs, the model registry, deployments,
schedules, users and stored secrets. Stored secrets are encrypted and cannot be read
without the cluster secret.

The leader also archives the Raft log to the blob store continuously, so you need a
backup file only to return to an earlier state or to keep a copy outside the store.

The backup does not contain model files, checkpoints, logs or other files. These are in the
blob store; back it up separately, with bucket versioning or a copy of its directory.

With --with-secret, the backup also contains the cluster secret, so nodes and users keep
their access after a restore. Anyone who has such a file has full access to the cluster.`,
		Example: `  weir admin backup weir-$(date +%F).backup
  weir admin backup s3://backups/weir/monday.backup`,
		Args: cobra.ExactArgs(1),
		RunE: cmdline.Connected(opts.run),
	}
	cmd.Flags().BoolVar(&opts.withSecret, "with-secret", false, "include the cluster secret; anyone who has the file then has full access to the cluster")
	return cmd
}

type backupOptions struct{ withSecret bool }

func (opts *backupOptions) run(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
	stream, err := client.BackUp(ctx, &weirv1.BackUpRequest{WithSecret: opts.withSecret})
	if err != nil {
		return err
	}
	written, err := saveBackup(ctx, args[0], transfer.NewStreamReader(stream.Recv, (*weirv1.BackUpResponse).GetPart))
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	fmt.Fprintf(out, "wrote %s (%s)\n", args[0], humanize.Bytes(uint64(written)))
	if cluster, err := client.GetCluster(ctx, &weirv1.GetClusterRequest{}); err == nil {
		fmt.Fprintf(out, "Models, checkpoints and files are stored in %s; back that up separately\n", cluster.GetStorage())
	}
	if !opts.withSecret {
		fmt.Fprintln(out, "The backup does not contain the cluster secret; store it separately, or all nodes and users must join again after a restore")
	}
	return nil
}

// saveBackup atomically writes content to a bucket URL, or to a file that only its owner can read.
func saveBackup(ctx context.Context, target string, content io.Reader) (written int64, err error) {
	if bucket.IsURL(target) {
		store, name, err := openParent(ctx, target)
		if err != nil {
			return 0, err
		}
		defer store.Close()
		data, err := io.ReadAll(content)
		if err == nil {
			err = store.Put(ctx, name, data)
		}
		return int64(len(data)), err
	}
	err = atomicfile.Write(target, 0o600, func(w io.Writer) (err error) {
		written, err = io.Copy(w, content)
		return err
	})
	return written, err
}

// openParent opens the directory of an object's URL as a store, and returns the object's name in it.
func openParent(ctx context.Context, object string) (store blob.Store, name string, err error) {
	u, err := url.Parse(object)
	if err != nil || strings.Trim(u.Path, "/") == "" {
		return nil, "", exitcode.Usagef("%s: URL has no object name; use the form s3://bucket/name", object)
	}
	name = path.Base(u.Path)
	u.Path = path.Dir(u.Path)
	store, err = bucket.Open(ctx, u.String())
	return store, name, err
}

// openBackup opens a backup in a local file or a bucket.
func openBackup(ctx context.Context, from string) (io.ReadCloser, error) {
	if !bucket.IsURL(from) {
		return os.Open(from)
	}
	store, name, err := openParent(ctx, from)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	const maxBytes = 64 << 30
	content, err := store.Get(ctx, name, maxBytes)
	return io.NopCloser(bytes.NewReader(content)), err
}

func newRestoreCommand() *cobra.Command {
	var flags restoreFlags
	cmd := &cobra.Command{
		Use:   "restore [FILE|URL]",
		Short: "Restore a cluster from the blob store, a backup file or a surviving coordinator",
		Long: `Restore the cluster state into the data directory of one coordinator. Stop all coordinators
first. After the restore, start that coordinator, then add the others with empty data
directories. Never restart a coordinator with its old directory.

The command refuses to restore a cluster that is running. To test a restore beside it, pass
--rehearse-in. That only reads the cluster's store, and creates a separate cluster with a copy
of the data, in which no schedule, webhook or run is active.

The state comes from one of three sources:
  blob store   pass --storage and the cluster secret; at most the last few seconds are lost
  backup file  pass FILE or URL
  coordinator  set --dir to the directory of a coordinator that survived the loss of quorum
To restore from the blob store or a backup file, --dir must be empty, apart from an optional
file named "secret".

The restored cluster never reuses run numbers or version numbers. Tokens and roles that
were revoked after the restore point stay revoked, provided that the revocation reached
the blob store. Scheduled runs that were missed since the restore point are skipped. The
command reports what it could not recover.

Training jobs resume from their latest checkpoint. With the same cluster secret, nodes and
users keep their access. A backup file can be restored without the secret; then nodes must
join again, users need new tokens, and stored secrets must be set again.`,
		Example: `  weir admin restore --storage s3://models --secret-file secret --dir /var/lib/weir/coordinator
  weir admin restore weir-2026-12-24.backup --dir /var/lib/weir/coordinator
  weir admin restore --dir /var/lib/weir/coordinator --id c2
  weir admin restore --storage s3://models --secret-file secret --rehearse-in s3://rehearsal --dir rehearsal`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return restore(cmd, cmdline.OptionalArg(args), flags)
		},
	}
	cmd.Flags().StringVar(&flags.directory, "dir", "weir-coordinator", "data directory of the coordinator")
	cmd.Flags().StringVar(&flags.id, "id", "", "coordinator ID (default: the surviving coordinator's ID, otherwise c1)")
	cmd.Flags().StringVar(&flags.storage, "storage", "", "URL of the blob store (default: the one recorded in the backup, or a directory in --dir)")
	cmd.Flags().StringVar(&flags.secretFile, "secret-file", "",
		"file with the cluster secret, for a restore from the store (default: the file \"secret\" in --dir, or $WEIR_TOKEN)")
	cmd.Flags().StringVar(&flags.cluster, "cluster", "", "cluster ID, needed if several clusters in the store have the same secret")
	cmd.Flags().StringVar(&flags.timeline, "timeline", "", "timeline to restore from the store, needed if the cluster has continued on several")
	cmd.Flags().StringVar(&flags.rehearseIn, "rehearse-in", "", "URL of an empty blob store; restore a separate cluster there, beside the original")
	cmd.MarkFlagsMutuallyExclusive("rehearse-in", "id")
	return cmd
}

type restoreFlags struct{ directory, id, storage, secretFile, cluster, timeline, rehearseIn string }

func restore(cmd *cobra.Command, from string, flags restoreFlags) error {
	directory, id, storage := flags.directory, flags.id, flags.storage
	fromStore := flags.secretFile != "" || flags.cluster != "" || flags.timeline != ""
	if fromStore && from != "" {
		return exitcode.Usagef("--secret-file, --cluster and --timeline apply only to a restore from the blob store and cannot be combined with a backup file")
	}
	ctx, out := cmd.Context(), cmd.OutOrStdout()
	logger, err := cmdline.NewLogger(cmd)
	if err != nil {
		return err
	}
	if directory, err = filepath.Abs(directory); err != nil {
		return err
	}
	if flags.rehearseIn != "" {
		if err := checkRehearsalDirectory(directory); err != nil {
			return err
		}
	}
	// Only a coordinator that was started with --host or a join token has a record.
	record, err := bootstrap.ReadRecord(directory)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if record.ID != "" { // Such a coordinator has also saved the blob store credentials.
		if _, err := bootstrap.LoadCredentials(directory); err != nil {
			return err
		}
	}
	storage = cmp.Or(storage, record.Storage)
	fromStore = fromStore || (from == "" && !bootstrap.FileExists(directory)) // There is no other source.
	r := coordinator.Restoring{
		Directory: directory, ID: cmp.Or(id, record.ID), FromStore: fromStore, Cluster: flags.cluster, Timeline: flags.timeline, Logger: logger,
	}
	if from != "" {
		file, err := openBackup(ctx, from)
		if err != nil {
			return err
		}
		defer file.Close() // read-only
		if r.Backup, err = backup.Open(file); err != nil {
			return fmt.Errorf("%s: %w", from, err)
		}
		defer r.Backup.Close()
		r.ID = cmp.Or(r.ID, "c1")
		storage = cmp.Or(storage, r.Backup.About.Storage)
	} else if storage == "" && !bootstrap.FileExists(directory) {
		return exitcode.Usagef("%s: not a coordinator data directory; "+
			"pass --storage and --secret-file to restore from the store, a backup file, or the --dir of a surviving coordinator", directory)
	} else if r.Secret, err = restoreSecret(flags.secretFile, directory); err != nil {
		return err
	}
	if storage == "" {
		storage, _ = bootstrap.DefaultStorage(directory, directory) // The coordinator logs the warning.
	}
	if r.Blobs, err = openExistingStore(ctx, storage); err != nil {
		return err
	}
	if r.Blobs == nil {
		fmt.Fprintf(out, "Blob store %s does not exist; skipping the search for later changes\n", storage)
	} else {
		defer r.Blobs.Close()
	}
	if flags.rehearseIn != "" {
		return rehearse(ctx, out, r, storage, flags.rehearseIn)
	}
	restored, err := coordinator.Restore(ctx, r)
	if err != nil {
		return err
	}
	if restored.FromStore {
		err = bootstrap.WriteSecret(directory, r.Secret)
	} else if r.Backup != nil && r.Backup.Secret != "" {
		err = bootstrap.WriteSecret(directory, r.Backup.Secret)
	}
	if err != nil {
		return err
	}
	if record.ID == "" { // A coordinator with a record needs no setup instructions at its next start.
		if err := os.WriteFile(filepath.Join(directory, bootstrap.RestoredFile), nil, 0o600); err != nil {
			return err
		}
	}
	return printRestoreReport(out, r, storage, restored)
}

// openExistingStore opens a blob store. It returns nil for a local directory that does not exist, instead of creating
// it.
func openExistingStore(ctx context.Context, storage string) (blob.Store, error) {
	if dir, isLocal := blob.DirectoryOf(storage); isLocal {
		if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
	}
	return bucket.Open(ctx, storage)
}

// describeState returns the part of the restore report that covers what was restored and what was lost.
func describeState(restored *coordinator.Restored) string {
	var text strings.Builder
	printf := func(format string, arguments ...any) { fmt.Fprintf(&text, format+"\n", arguments...) }
	if !restored.StateTime.IsZero() {
		printf("Restored the cluster state as of %s:", restored.StateTime.Local().Format("2006-01-02 15:04:05"))
	}
	printf("  runs: %d (%d active); model versions: %d; deployments: %d; schedules: %d",
		restored.Runs, restored.Going, restored.Models, restored.Deployments, restored.Schedules)
	if len(restored.Missing) > 0 {
		printf("  models that are missing from the store and cannot be served: %s", strings.Join(restored.Missing, ", "))
	}
	return text.String() + describeLosses(restored)
}

func printRestoreReport(out io.Writer, r coordinator.Restoring, storage string, restored *coordinator.Restored) error {
	var text strings.Builder
	printf := func(format string, arguments ...any) { fmt.Fprintf(&text, format+"\n", arguments...) }
	text.WriteString(describeState(restored))
	if (r.Backup == nil && !restored.FromStore) || restored.ID != "c1" {
		printf("Start coordinator %s with --dir %s as usual. It is the only coordinator; join the others with empty directories.",
			restored.ID, shell.Quote(r.Directory))
	} else {
		printf("Start the coordinator with the address at which other machines reach it:\n  weir coordinator --host ADDRESS --storage %s --dir %s",
			shell.Quote(storage), shell.Quote(r.Directory))
		printf("It is the only coordinator; join the others with empty directories.")
	}
	if r.Backup != nil && r.Backup.Secret == "" {
		printf("The backup does not contain the cluster secret. Write the previous secret to %s so that nodes and users keep their access.",
			filepath.Join(r.Directory, bootstrap.SecretFile))
		printf("Otherwise the coordinator generates a new secret and prints how to rejoin nodes and create tokens.")
		if len(restored.Secrets) > 0 {
			printf("In that case, set these secrets again: %s", strings.Join(restored.Secrets, ", "))
		}
	}
	_, err := io.WriteString(out, text.String())
	return err
}

// restoreSecret returns the cluster secret for a restore from the store, or "" if none is given.
func restoreSecret(file, directory string) (string, error) {
	if file == "" && os.Getenv("WEIR_TOKEN") != "" && !bootstrap.FileExists(filepath.Join(directory, bootstrap.SecretFile)) {
		return os.Getenv("WEIR_TOKEN"), nil
	}
	path := cmp.Or(file, filepath.Join(directory, bootstrap.SecretFile))
	content, err := os.ReadFile(path)
	if file == "" && errors.Is(err, fs.ErrNotExist) {
		return "", nil
	} else if err != nil {
		return "", fmt.Errorf("read the cluster secret: %w", err)
	}
	return strings.TrimSpace(string(content)), nil
}

// describeLosses returns the part of the restore report that covers the time after the restored state.
func describeLosses(restored *coordinator.Restored) string {
	var text strings.Builder
	list := func(title string, items []string) {
		const maxShown = 50
		if omitted := len(items) - maxShown; omitted > 0 {
			items = append(items[:maxShown:maxShown], fmt.Sprintf("and %d more", omitted))
		}
		if len(items) > 0 {
			fmt.Fprintf(&text, "  %s: %s\n", title, strings.Join(items, ", "))
		}
	}
	text.WriteString("Changes after this state are not recovered. The store has evidence of:\n")
	list("lost runs", restored.LostRuns)
	list("exported models without a version", restored.Unregistered)
	list("other calls, see 'weir admin audit'", restored.LaterCalls)
	if len(restored.LostRuns)+len(restored.Unregistered)+len(restored.LaterCalls) == 0 {
		text.WriteString("  none; it may lack changes of the last few seconds or during a store outage, and never records scheduled runs\n")
	}
	text.WriteString("Safeguards:\n")
	fmt.Fprintf(&text, "  run numbers continue at %d, version numbers at %d\n", restored.NextRun, restored.NextVersion)
	list("revoked again", restored.Revoked)
	list("scheduled runs skipped because they may already have run; use 'weir schedule backfill' to start them", restored.Skipped)
	list("streams that read later files again, if the source still has them", restored.Streams)
	for _, problem := range restored.Problems {
		fmt.Fprintf(&text, "Warning: %s\n", problem)
	}
	if restored.ArchiveIsNewer {
		text.WriteString("Warning: the log archive in the store is newer. To use it instead, do not start this coordinator; " +
			"restore again into an empty directory, from only --storage and --secret-file.\n")
	}
	return text.String()
}
