package agent

import (
	"context"
	"os"
	"path/filepath"
	"time"
)

// maxCommitDelay is how long a renamed entry waits for the rest of its directory to become quiet.
const maxCommitDelay = 3 * time.Second

// needsWhole reports whether the newest entry is not a complete checkpoint by itself, or is a directory whose files may still
// be being written (CK11).
func (u *checkpointUploader) needsWhole(newest checkpointEntry) bool {
	needed := newest.isDir && u.creationOf(newest.name) == createdInPlace
	superseded := u.supersededBy(newest)
	u.forEachEntry(func(e checkpointEntry) { needed = needed || (e.name != newest.name && !superseded[e.name]) })
	return needed
}

// isCommitted reports whether the command has renamed an entry into place, as docs/guides/plugins.md specifies.
func (u *checkpointUploader) isCommitted(e checkpointEntry) bool {
	creation := u.creationOf(e.name)
	return creation == createdByCommit || (creation == creationUnknown && e.ctime > e.mtime)
}

// supersededBy returns the names of the older versions of a committed entry.
func (u *checkpointUploader) supersededBy(newest checkpointEntry) map[string]bool {
	names := make(map[string]bool)
	if u.isCommitted(newest) {
		u.forEachEntry(func(e checkpointEntry) {
			if e.isOlderThan(newest) && e.isVersionOf(newest) {
				names[e.name] = true
			}
		})
	}
	return names
}

// scanWhole is scan for a checkpoint that consists of the whole directory. It waits until the directory is quiet, because one
// save may write several entries.
func (u *checkpointUploader) scanWhole(ctx context.Context, exited bool) error {
	var commit checkpointEntry // the newest entry that was renamed into place, unless it is stored
	u.forEachEntry(func(e checkpointEntry) {
		isRenamed := u.isCommitted(e) || u.creationOf(e.name) == createdByRename
		if isRenamed && u.lastUploaded.isOlderThan(e) && commit.isOlderThan(e) {
			commit = e
		}
	})
	isNew, isQuiet, err := u.whole.Scan()
	if err != nil || !isNew {
		return err
	}
	hasCommit := commit.name != ""
	if hasCommit && u.commitSeenAt.IsZero() {
		u.commitSeenAt = time.Now()
	}
	isDue := hasCommit && (exited || time.Since(u.commitSeenAt) > maxCommitDelay)
	if !isQuiet && !isDue && !u.exitedCleanly {
		return nil
	}
	var superseded map[string]bool
	if hasCommit {
		superseded = u.supersededBy(commit)
	}
	c, err := u.whole.Store(ctx, u.location, superseded, hasCommit)
	if c == nil {
		return err
	}
	if hasCommit {
		u.lastUploaded, u.commitSeenAt = commit, time.Time{}
	}
	u.location.Version++
	u.onCheckpoint(c)
	u.forEachEntry(func(e checkpointEntry) {
		if superseded[e.name] && e.isOlderThan(commit) { // The command may have used the name again during the upload.
			_ = u.user.Do(func() error { return os.RemoveAll(filepath.Join(u.dir, e.name)) }) // leftovers are deleted with the work directory
		}
	})
	return nil
}
