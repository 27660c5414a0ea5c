package agent

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/checkpoint/command"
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
)

// checkpointUploader uploads a command's checkpoints to the blob store. Whatever the command renames into
// $WEIR_CHECKPOINTS is a checkpoint, and the latest one is restored there when the command restarts. It is not safe for
// concurrent use.
type checkpointUploader struct {
	store        blob.Store
	place        command.Location // identifies the next checkpoint
	dir          string
	user         *uid.User // files are read with this user's permissions
	log          io.Writer
	onCheckpoint func(*weirv1.Checkpoint)
	stored       checkpointEntry // the last entry that was uploaded
	last         checkpointEntry // the newest entry in the previous scan
	lastError    string
	// arrivalOf reports how an entry was created. It is valid until unwatch is called.
	arrivalOf func(name string) arrival
	unwatch   func()
	gang      bool // other ranks may write parts of a checkpoint
	prunes    bool // older entries are deleted, however the newest one was written
}

// arrival is the way in which an entry came into the checkpoint directory.
type arrival int

const (
	inPlace    arrival = iota // written under its final name
	moved                     // renamed from another name or directory
	committed                 // renamed from a name that starts with a dot, as docs/guides/plugins.md specifies
	unobserved                // the system does not report renames
)

// partialWarning is reported when a command resumes from a checkpoint that lacks some of its files.
const partialWarning = "only %s was restored, so the result may differ from an uninterrupted run; Weir restores only the newest file or " + "directory that rank 0 wrote to $WEIR_CHECKPOINTS, so save all state in a single one, for example with weir.checkpoint()"

// checkpointEntry is a file or directory in the checkpoint directory.
type checkpointEntry struct {
	name              string
	changed, modified int64 // ctime and mtime in nanoseconds; a rename updates only ctime
	inode             uint64
}

// openCheckpoints creates a command's checkpoint directory and restores the latest checkpoint into it. It returns nil
// for other roles.
func (r *runner) openCheckpoints(ctx context.Context, launch *process.Launch, w *workdir.Dir, onStatus func(*weirv1.Checkpoint)) (*checkpointUploader, error) {
	if launch.Spec.GetRole() != weirv1.Role_ROLE_COMMAND {
		return nil, nil
	}
	s := &checkpointUploader{store: r.store, user: w.User, dir: filepath.Join(w.Path, "checkpoints"), log: launch.Stderr, onCheckpoint: onStatus}
	s.gang, s.prunes = launch.Spec.GetGang().GetSize() > 1, !edition.Edition(launch.Spec.GetEdition()).Has(edition.KeptCheckpoints)
	parts := strings.Split(launch.Spec.GetTaskId(), "/") // run, step, attempt, role, index, incarnation
	if len(parts) == 6 {
		s.place.Step = parts[0] + "/" + parts[1]
		_, _ = fmt.Sscan(parts[2], &s.place.Try) // the leader generates valid ids
		_, _ = fmt.Sscan(parts[5], &s.place.Started)
	}
	if err := os.Mkdir(s.dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the command's checkpoint directory: %w", err)
	}
	launch.Environment = append(launch.Environment, "WEIR_CHECKPOINTS="+s.dir)
	s.place.Version = 1
	if known := launch.Spec.GetSaved(); len(known) > 0 {
		s.place.Version = known[0].GetVersion() + 1
		found, _, err := command.Fetch(ctx, r.store, known, s.dir)
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if err != nil {
			fmt.Fprintf(s.log, "weir: %v\n", err)
		}
		if found == nil {
			return nil, fmt.Errorf("none of the command's checkpoints can be read: %w", err)
		}
		if partial, err := command.IsPartial(ctx, r.store, found); err != nil {
			return nil, fmt.Errorf("read checkpoint %d: %w", found.GetVersion(), err)
		} else if partial {
			w.Warning = fmt.Sprintf(partialWarning, found.GetFile())
			fmt.Fprintf(launch.Stdout, "weir: warning: %s\n", w.Warning) // The last line of stderr would be reported as the cause of a failure.
		}
	}
	s.stored = s.newest()
	s.arrivalOf, s.unwatch = watchRenames(s.dir)
	return s, nil
}

func (s *checkpointUploader) close() {
	if s != nil {
		s.unwatch()
	}
}

// start uploads checkpoints in the background. The caller calls stop after the command has exited. If the command
// succeeded, nothing will resume from its last checkpoint, so the final upload is skipped.
func (s *checkpointUploader) start() (end func(succeeded bool)) {
	if s == nil {
		return func(bool) {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var saving sync.WaitGroup
	saving.Go(func() {
		for pause := saveInterval; ; {
			if !wait.Sleep(ctx, pause) {
				return
			}
			began := time.Now()
			s.scan(ctx, false)
			pause = max(saveInterval, saveFactor*time.Since(began))
		}
	})
	return func(succeeded bool) {
		cancel()
		saving.Wait()
		if !succeeded {
			ctx, cancel := context.WithTimeout(context.Background(), lastSaveTimeout)
			defer cancel()
			s.scan(ctx, true)
		}
	}
}

// scan uploads the newest entry if it is new. An entry that was not renamed into place may be half written, so it must
// be unchanged between two scans. Older entries are deleted only for a command that commits its checkpoints. Any other
// manages its own files, and may return to an older one, as frameworks do for the best model.
func (s *checkpointUploader) scan(ctx context.Context, ended bool) {
	found := s.newest()
	how, renamed := s.arrivalOf(found.name), found.changed > found.modified
	stable := found == s.last || renamed || ended && (how == moved || how == committed)
	if s.last = found; found == s.stored || found.name == "" || !stable {
		return
	}
	commits := how == committed || how == unobserved && renamed
	c, err := s.put(ctx, found, !commits)
	if now := s.newest(); err == nil && now.inode == found.inode && now != found {
		return // it was modified during the upload
	}
	if err != nil {
		if reason := err.Error(); reason != s.lastError && (ended || ctx.Err() == nil) {
			s.lastError = reason
			fmt.Fprintf(s.log, "weir: checkpoint %s was not stored: %v\n", found.name, err)
		}
		return
	}
	s.stored = found
	s.place.Version++
	s.onCheckpoint(c)
	if !commits && !s.prunes {
		return
	}
	s.each(func(other checkpointEntry) {
		if other.before(found) {
			_ = s.user.Do(func() error { return os.RemoveAll(filepath.Join(s.dir, other.name)) }) // leftovers are deleted with the work directory
		}
	})
}

// put stores an entry. unmanaged means that the command did not commit it, so its state may extend beyond this entry.
func (s *checkpointUploader) put(ctx context.Context, e checkpointEntry, unmanaged bool) (*weirv1.Checkpoint, error) {
	entries := 0
	s.each(func(checkpointEntry) { entries++ })
	if unmanaged && (s.gang || entries > 1) {
		if err := command.MarkPartial(ctx, s.store, s.place); err != nil {
			return nil, err
		}
	}
	return command.PutAs(ctx, s.store, s.place, filepath.Join(s.dir, e.name), s.user.Do)
}

func (s *checkpointUploader) newest() (newest checkpointEntry) {
	s.each(func(e checkpointEntry) {
		if newest.before(e) {
			newest = e
		}
	})
	return newest
}

func (e checkpointEntry) before(other checkpointEntry) bool {
	return e.changed < other.changed || e.changed == other.changed && e.name < other.name
}

// each calls visit for every entry. It skips names that start with a dot, which are unfinished.
func (s *checkpointUploader) each(visit func(checkpointEntry)) {
	listed, err := os.ReadDir(s.dir)
	if err != nil {
		return // the command has deleted the directory
	}
	for _, item := range listed {
		var found unix.Stat_t
		if strings.HasPrefix(item.Name(), ".") || unix.Stat(filepath.Join(s.dir, item.Name()), &found) != nil {
			continue
		}
		visit(checkpointEntry{name: item.Name(), changed: found.Ctim.Nano(), modified: found.Mtim.Nano(), inode: found.Ino})
	}
}

// setCheckpoint records a command's latest checkpoint and queues it for the leader.
func (a *Agent) setCheckpoint(t *task, c *weirv1.Checkpoint) {
	a.mu.Lock()
	defer a.mu.Unlock()
	t.saved = c
	if t.status != nil {
		t.status = proto.CloneOf(t.status) // the old status may be being sent
		t.status.Saved = c
		a.unreported[t.spec.GetTaskId()] = true
		wait.Notify(a.reportPending)
	}
}
