package agent

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/shareddir"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	// saveInterval is the time between scans of a command's checkpoint directory. After a slow upload, the delay is
	// saveFactor times the upload's duration.
	saveInterval = 500 * time.Millisecond
	saveFactor   = 4
	// lastSaveTimeout bounds the final upload, after the command has exited.
	lastSaveTimeout = time.Minute
	markTimeout     = 2 * time.Second
)

// checkpointStore saves the checkpoints of one process.
type checkpointStore interface {
	// start begins saving checkpoints in the background. The caller calls end after the process has exited, with stopped
	// set if the process was asked to exit.
	start() (end func(exitedCleanly, stopped bool))
	close()
}

// checkpointUploader uploads a command's checkpoints to the blob store. Whatever the command renames into
// $WEIR_CHECKPOINTS is a checkpoint, and the latest one is restored there when the command restarts, together with any other
// entries (CK11). It is not safe for concurrent use.
type checkpointUploader struct {
	store        blob.Store
	location     command.Location // identifies the next checkpoint
	dir          string
	user         *uid.User // files are read with this user's permissions
	log          io.Writer
	onCheckpoint func(*weirv1.Checkpoint)
	lastUploaded checkpointEntry // the last entry that was uploaded
	last         checkpointEntry // the newest entry in the previous scan
	lastError    string
	// creationOf reports how an entry was created. It is valid until unwatch is called.
	creationOf func(name string) creationKind
	unwatch    func()
	gang       bool // other ranks may write parts of a checkpoint
	rank       uint32
	deleted    string // the first deleted entry that does not look like an older checkpoint
	warn       func(text string)

	// whole stores the whole directory. It is nil in editions that store only the newest entry. Once it is used, storesWhole
	// stays set, because only a later checkpoint of that format lets the sweep delete its files.
	whole         *shareddir.Private
	storesWhole   bool
	commitSeenAt  time.Time // when a renamed entry that is not stored yet was first found
	exitedCleanly bool      // so its files are complete
	// reportRankFiles is set on ranks other than 0, in editions that have whole.
	reportRankFiles func(context.Context)
}

// creationKind describes how an entry was created in the checkpoint directory.
type creationKind int

const (
	createdInPlace  creationKind = iota // written under its final name
	createdByRename                     // renamed from another name or directory
	createdByCommit                     // renamed from a name that starts with a dot, as docs/guides/plugins.md specifies
	creationUnknown                     // the system does not report renames
)

// Warnings for commands that do not share their checkpoint directory. Since edition.KeptOutputs, only otherRanksWarning occurs.
const (
	partialWarning = "only %s was restored, so the result may differ from an uninterrupted run; Weir restores only the newest file or " +
		"directory that rank 0 wrote to $WEIR_CHECKPOINTS; to restore all files of all ranks, set 'checkpoints: shared'"
	otherRanksWarning = "the files that ranks other than 0 wrote to $WEIR_CHECKPOINTS were not restored; " +
		"to restore all files of all ranks, set 'checkpoints: shared'"
	deletedWarning = "%s was deleted from $WEIR_CHECKPOINTS when a newer checkpoint was stored; to keep all files, set 'checkpoints: shared'"
)

// warn adds a warning to a command's notes and to its standard output. It avoids standard error, whose last line would be
// reported as the cause of a failure.
func warn(stdout io.Writer, w *workdir.Dir, text string) {
	w.Warnings = append(w.Warnings, text)
	fmt.Fprintf(stdout, "weir: warning: %s\n", text)
}

// checkpointEntry is a file or directory in the checkpoint directory.
type checkpointEntry struct {
	name         string
	ctime, mtime int64 // ctime and mtime in nanoseconds; a rename updates only ctime
	inode        uint64
	isDir        bool
}

// nextCheckpoint returns the location of the first checkpoint that a task saves.
func nextCheckpoint(spec *weirv1.TaskSpec) command.Location {
	location := command.Location{Version: spec.GetReplay().GetStartOver().GetLastCheckpoint() + 1}
	parts := strings.Split(spec.GetTaskId(), "/") // run, step, attempt, role, index, incarnation
	if len(parts) == 6 {
		location.Step = parts[0] + "/" + parts[1]
		_, _ = fmt.Sscan(parts[2], &location.Try) // the leader generates valid ids
		_, _ = fmt.Sscan(parts[5], &location.Started)
	}
	if known := spec.GetSaved(); len(known) > 0 {
		location.Version = known[0].GetVersion() + 1
	}
	return location
}

// openCheckpoints creates a command's checkpoint directory and restores the latest checkpoint into it. For other roles,
// the result does nothing.
func (r *runner) openCheckpoints(
	ctx context.Context, store blob.Store, launch *process.Launch, w *workdir.Dir, onStatus func(*weirv1.Checkpoint),
) (checkpointStore, error) {
	if launch.Spec.GetRole() != weirv1.Role_ROLE_COMMAND {
		return (*checkpointUploader)(nil), nil
	}
	if sharesCheckpoints(launch.Spec) {
		return r.openSharedCheckpoints(ctx, store, launch, w, onStatus)
	}
	base := filepath.Join(w.Path, "weir-state") // Directly in w.Path, the directory would be a script's ../checkpoints.
	s := &checkpointUploader{store: store, user: w.User, dir: filepath.Join(base, "checkpoints"), log: launch.Stderr, onCheckpoint: onStatus}
	s.gang = launch.Spec.GetGang().GetSize() > 1
	keepsAll := edition.Edition(launch.Spec.GetEdition()).Has(edition.KeptOutputs)
	s.location, s.rank = nextCheckpoint(launch.Spec), launch.Spec.GetGang().GetRank()
	s.warn = func(text string) { warn(launch.Stdout, w, text) }
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the command's checkpoint directory: %w", err)
	}
	launch.Environment = append(launch.Environment, "WEIR_CHECKPOINTS="+s.dir)
	if known := resumableCheckpoints(launch, w); len(known) > 0 {
		found, _, err := command.Fetch(ctx, store, known, s.dir)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if err != nil {
			fmt.Fprintf(s.log, "weir: %v\n", err)
		}
		if found == nil {
			return nil, fmt.Errorf("none of the command's checkpoints can be read: %w", err)
		}
		s.storesWhole = found.GetShared()
		if keepsAll && s.rank == 0 {
			if err := s.checkRankFiles(ctx, found); err != nil {
				return nil, err
			}
		}
		if partial, err := command.IsPartial(ctx, store, found); err != nil {
			return nil, fmt.Errorf("read checkpoint %d: %w", found.GetVersion(), err)
		} else if partial {
			s.warn(fmt.Sprintf(partialWarning, found.GetFile()))
		}
	}
	if s.gang && s.rank == 0 && len(w.Warnings) == 0 && command.HasLostRanks(ctx, store, s.location) {
		s.warn(otherRanksWarning)
	}
	s.lastUploaded = s.newest()
	if keepsAll && s.rank == 0 {
		s.whole = shareddir.NewPrivate(base, store, s.location, w.User)
	} else if keepsAll {
		s.reportRankFiles = s.rankFileReporter()
	}
	s.creationOf, s.unwatch = watchRenames(s.dir)
	return s, nil
}

func (u *checkpointUploader) close() {
	if u != nil {
		u.unwatch()
	}
}

// start implements checkpointStore. If the command succeeded, nothing will resume from its last checkpoint, so the
// final upload is skipped.
func (u *checkpointUploader) start() (end func(exitedCleanly, stopped bool)) {
	if u == nil {
		return func(bool, bool) {}
	}
	stopScans := background(context.Background(), func(ctx context.Context) {
		for interval := saveInterval; wait.Sleep(ctx, interval); {
			startTime := time.Now()
			if u.rank == 0 { // Only rank 0 saves for a gang.
				u.scan(ctx, false)
			} else if u.reportRankFiles != nil {
				u.reportRankFiles(ctx)
			}
			interval = max(saveInterval, saveFactor*time.Since(startTime))
		}
	})
	return func(exitedCleanly, stopped bool) {
		stopScans()
		switch {
		case exitedCleanly && !stopped:
		case u.rank > 0:
			u.reportLostFiles()
		default:
			ctx, cancel := context.WithTimeout(context.Background(), lastSaveTimeout)
			defer cancel()
			u.exitedCleanly = exitedCleanly
			u.scan(ctx, true)
		}
	}
}

// reportLostFiles records that this rank has written checkpoints that are about to be deleted, so that a warning can be
// shown after a restart. Checkpoints written by weir.checkpoint() do not count, because scripts save the same state on
// all ranks for simplicity.
func (u *checkpointUploader) reportLostFiles() {
	ctx, cancel := context.WithTimeout(context.Background(), markTimeout)
	defer cancel()
	if u.reportRankFiles != nil {
		u.reportRankFiles(ctx)
	}
	if found := u.newest(); found.name != "" && found != u.lastUploaded && withoutDigits(strings.TrimSuffix(found.name, ".safetensors")) != "" {
		_ = command.MarkLostRanks(ctx, u.store, u.location) // only a warning depends on it
	}
}

// withoutDigits removes the digits from a name, which leaves the part that successive checkpoints have in common.
func withoutDigits(name string) string {
	return strings.Join(strings.FieldsFunc(name, unicode.IsDigit), "")
}

// scan stores a checkpoint if there is a new one.
func (u *checkpointUploader) scan(ctx context.Context, exited bool) {
	found := u.newest()
	u.storesWhole = u.whole != nil && (u.storesWhole || u.needsWhole(found))
	var err error
	if u.storesWhole {
		err = u.scanWhole(ctx, exited)
	} else {
		err = u.scanNewest(ctx, found, exited)
	}
	if err != nil && err.Error() != u.lastError && (exited || ctx.Err() == nil) {
		u.lastError = err.Error()
		fmt.Fprintf(u.log, "weir: checkpoint %s was not stored: %v\n", found.name, err)
	}
}

// scanNewest uploads the newest entry if it is new. An entry that was not renamed into place may be half written, so it must be
// unchanged between two scans. Older entries are deleted only for a command that commits its checkpoints. Other commands
// manage their own files and may return to an older checkpoint, as frameworks do for the best model.
func (u *checkpointUploader) scanNewest(ctx context.Context, found checkpointEntry, exited bool) error {
	creation := u.creationOf(found.name)
	renamed := found.ctime > found.mtime
	stable := found == u.last || renamed || u.exitedCleanly || (exited && (creation == createdByRename || creation == createdByCommit))
	u.last = found
	if found == u.lastUploaded || found.name == "" || !stable {
		return nil
	}
	isCommitted := u.isCommitted(found)
	c, err := u.put(ctx, found, !isCommitted)
	if err != nil {
		return err
	}
	if now := u.newest(); now.inode == found.inode && now != found {
		return nil // it was modified during the upload
	}
	u.lastUploaded = found
	u.location.Version++
	u.onCheckpoint(c)
	if !isCommitted {
		return nil
	}
	u.forEachEntry(func(other checkpointEntry) {
		if other.isOlderThan(found) && (other.isVersionOf(found) || u.whole == nil) {
			if u.deleted == "" && !other.isVersionOf(found) {
				u.deleted = other.name
				u.warn(fmt.Sprintf(deletedWarning, other.name))
			}
			_ = u.user.Do(func() error { return os.RemoveAll(filepath.Join(u.dir, other.name)) }) // leftovers are deleted with the work directory
		}
	})
	return nil
}

// put stores an entry. unmanaged means that the command did not commit the entry, so the command's state may include
// other files too.
func (u *checkpointUploader) put(ctx context.Context, e checkpointEntry, unmanaged bool) (*weirv1.Checkpoint, error) {
	entries := 0
	u.forEachEntry(func(checkpointEntry) { entries++ })
	if unmanaged && u.whole == nil && (u.gang || entries > 1) {
		if err := command.MarkPartial(ctx, u.store, u.location); err != nil {
			return nil, err
		}
	}
	return command.Put(ctx, u.store, u.location, filepath.Join(u.dir, e.name), u.user.Do)
}

func (u *checkpointUploader) newest() (newest checkpointEntry) {
	u.forEachEntry(func(e checkpointEntry) {
		if newest.isOlderThan(e) {
			newest = e
		}
	})
	return newest
}

// isVersionOf reports whether two entries look like successive checkpoints, unlike best.pt and last.pt.
func (e checkpointEntry) isVersionOf(other checkpointEntry) bool {
	return withoutDigits(e.name) == withoutDigits(other.name)
}

func (e checkpointEntry) isOlderThan(other checkpointEntry) bool {
	return e.ctime < other.ctime || (e.ctime == other.ctime && e.name < other.name)
}

// forEachEntry calls visit for every entry. It skips names that start with a dot, which are unfinished.
func (u *checkpointUploader) forEachEntry(visit func(checkpointEntry)) {
	entries, err := os.ReadDir(u.dir)
	if err != nil {
		return // the command has deleted the directory
	}
	for _, item := range entries {
		var found unix.Stat_t
		if strings.HasPrefix(item.Name(), ".") || unix.Stat(filepath.Join(u.dir, item.Name()), &found) != nil {
			continue
		}
		visit(checkpointEntry{name: item.Name(), ctime: found.Ctim.Nano(), mtime: found.Mtim.Nano(), inode: found.Ino, isDir: item.IsDir()})
	}
}

// setCheckpoint records a command's latest checkpoint and queues it for the leader.
func (a *Agent) setCheckpoint(t *task, c *weirv1.Checkpoint) {
	a.mu.Lock()
	defer a.mu.Unlock()
	t.checkpoint = c
	if t.status != nil {
		t.status = proto.CloneOf(t.status) // another goroutine may be sending the old status
		t.status.Saved = c
		a.unreported[t.spec.GetTaskId()] = true
		wait.Notify(a.reportPending)
	}
}
