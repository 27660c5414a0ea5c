// Package shareddir implements "checkpoints: shared": one checkpoint directory for all ranks of a command on a machine,
// at the same path on every machine and start (CK1, CK2).
//
// Every rank has its own Dir, because its neighbors may be supervised by other agents or Slurm jobs. The Dirs of one
// machine coordinate through file locks: the first restores the checkpoint, one at a time publishes the directory's
// changes to the blob store, and the last deletes the directory. The Dir of rank 0 merges the changes of all machines
// into checkpoints. The package never deletes a file while the command runs, and accesses the directory only with the
// command's permissions.
//
// Start with Open. Private uses the same format for a directory that is not shared.
package shareddir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/wait"
)

// Root is where the directories are created. It is on disk on every system, and private to the run in a sandbox or
// container. A symbolic link into the agent's directory would not do, because Lightning records resolved paths.
const Root = "/var/tmp"

const (
	// pollInterval is the time between checks for local events, such as commit requests.
	pollInterval = 20 * time.Millisecond
	// scanInterval is the shortest time between scans of the directory, and the longest between polls of the blob store.
	scanInterval = 250 * time.Millisecond
	// quietPeriod is how long a directory must be unchanged before it is stored without a commit.
	quietPeriod = 2 * scanInterval
	// lastSaveTimeout bounds the final upload, and lastMergeTimeout bounds the wait for the final uploads of other
	// machines.
	lastSaveTimeout, lastMergeTimeout = time.Minute, 5 * time.Second
)

// Config describes one rank.
type Config struct {
	Root  string
	Store blob.Store
	// Location identifies the start of the gang and its next checkpoint.
	Location   command.Location
	Rank, Size uint32
	// Saved lists the checkpoints to resume from, newest first.
	Saved []*weirv1.Checkpoint
	User  *uid.User
	// Log receives warnings for the user.
	Log io.Writer
	// OnCheckpoint is called on rank 0 for each new checkpoint.
	OnCheckpoint func(*weirv1.Checkpoint)
}

// Dir is one rank's handle on the directory. Its methods must not be called concurrently.
type Dir struct {
	cfg     Config
	base    string   // holds the checkpoint directory and the files of the protocol
	members *os.File // locked in shared mode by every rank that uses the directory
	// restored is the checkpoint from which the command resumes, or nil.
	restored *weirv1.Checkpoint
	merger   *merger // nil except on rank 0
	// tree caches the files of the checkpoint treeOf for downloads.
	tree   command.Tree
	treeOf *weirv1.Checkpoint

	mu     sync.Mutex // guards warned
	warned map[string]bool
}

// Open joins the directory of a rank's gang. The first rank on a machine creates and restores it. The caller must call
// Close.
func Open(ctx context.Context, cfg Config) (*Dir, error) {
	d := &Dir{cfg: cfg, base: basePath(cfg.Root, cfg.Location.Step), warned: make(map[string]bool)}
	RemoveAbandoned(cfg.Root)
	if err := d.join(ctx); err != nil {
		return nil, fmt.Errorf("shared checkpoint directory: %w", err)
	}
	if cfg.Rank > 0 {
		return d, nil
	}
	var err error
	if d.merger, err = newMerger(ctx, d); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
}

func (d *Dir) path(name string) string { return filepath.Join(d.base, name) }

// Environment returns the variables for the command.
func (d *Dir) Environment() []string {
	environment := []string{"WEIR_CHECKPOINTS=" + d.path(checkpointsDir), "WEIR_COMMITS=" + d.path(commitsDir)}
	if d.isCommitted() {
		environment = append(environment, fmt.Sprint("WEIR_COMMITTED_STEP=", d.restored.GetCommittedStep()))
	}
	return environment
}

// isCommitted reports whether the command resumes from an explicit commit.
func (d *Dir) isCommitted() bool { return d.restored != nil && d.restored.CommittedStep != nil }

// isInherited reports whether a checkpoint belongs to the parent of a fork. The fork stores all files again, so that its
// checkpoints do not depend on the parent's.
func (d *Dir) isInherited(c *weirv1.Checkpoint) bool {
	return c != nil && c.GetTraining() != d.cfg.Location.Step
}

// restore fills the empty directory from the newest intact checkpoint. It skips a checkpoint only if it is damaged. Every
// machine therefore skips the same checkpoints, and all ranks resume from the same state.
func (d *Dir) restore(ctx context.Context) (err error) {
	dir := d.path(checkpointsDir)
	for _, c := range d.cfg.Saved {
		if !c.GetShared() {
			return errors.New("the step's checkpoint was saved without 'checkpoints: shared'; submit a new run")
		}
		if err = d.restoreCommon(ctx, c); err == nil {
			d.restored = c
			return nil
		}
		if err = fmt.Errorf("restore checkpoint %d: %w", c.GetVersion(), err); !command.IsDamage(err) {
			return err
		}
		d.warn("%v", err)
		if err := d.cfg.User.Do(func() error { return errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)) }); err != nil {
			return err
		}
		if d.isInherited(c) { // A fork reaches the same state from its first step.
			return nil
		}
	}
	return err
}

// adopt records that another rank has restored the given version. Version 0 means that nothing was restored.
func (d *Dir) adopt(version uint64) error {
	if i := slices.IndexFunc(d.cfg.Saved, func(c *weirv1.Checkpoint) bool { return c.GetVersion() == version }); i >= 0 {
		d.restored = d.cfg.Saved[i]
	} else if version > 0 {
		return fmt.Errorf("another rank resumes from checkpoint %d, which is no longer retained", version)
	}
	return nil
}

// Outcome is how a rank's process ended.
type Outcome int

const (
	Succeeded Outcome = iota // nothing will resume from its files
	Stopped                  // it exited with code 0 when asked to stop, so its files are complete
	Failed                   // it may have been in the middle of a write
	Killed                   // like Failed, after it was asked to stop
)

// Start stores checkpoints in the background. The caller calls stop after the process has exited.
func (d *Dir) Start() (stop func(Outcome)) {
	ctx, cancel := context.WithCancel(context.Background())
	p := &publisher{dir: d}
	var wg sync.WaitGroup
	wg.Go(func() {
		for wait.Sleep(ctx, pollInterval) {
			d.report(ctx, p.poll(ctx))
		}
	})
	if d.merger != nil {
		wg.Go(func() { d.merger.run(ctx) })
	}
	return func(outcome Outcome) {
		d.finishBackgroundCommit(outcome)
		cancel()
		wg.Wait()
		ctx, cancel := context.WithTimeout(context.Background(), lastSaveTimeout)
		defer cancel()
		if outcome != Succeeded {
			d.report(context.Background(), p.flush(ctx, outcome == Stopped))
		}
		p.resign()
		if d.merger != nil && outcome != Succeeded {
			d.report(context.Background(), d.merger.flush(ctx, outcome == Stopped))
		}
	}
}

// report logs the error of an operation that will be retried, unless ctx caused it.
func (d *Dir) report(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		d.warn("the checkpoint is not stored yet: %v", err)
		d.tellProblem(err)
	}
}

// maxWarnings bounds the distinct warnings of a rank.
const maxWarnings = 100

// warn logs a warning once.
func (d *Dir) warn(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	d.mu.Lock()
	isNew := !d.warned[text] && len(d.warned) < maxWarnings
	if isNew {
		d.warned[text] = true
	}
	d.mu.Unlock()
	if isNew {
		fmt.Fprintf(d.cfg.Log, "weir: warning: %s\n", text)
	}
}

// Note returns a warning about the stored checkpoints for the step's notes, or "". It is valid after stop.
func (d *Dir) Note() string {
	if d.merger == nil {
		return ""
	}
	return d.merger.note
}
