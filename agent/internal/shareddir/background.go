package shareddir

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// A reproducible script continues to train during its commits (CK7). While one is being retried, $WEIR_COMMITS/problem holds
// the error as a JSON string, so that the script can warn instead of waiting.

func isInBackground(waiting map[uint32]request) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(waiting)), func(r request) bool { return r.Background })
}

func (d *Dir) problemPath() string { return filepath.Join(d.path(commitsDir), "problem") }

// tellProblem passes the error of a commit in the background to the script.
func (d *Dir) tellProblem(err error) {
	if waiting, _ := d.requests(); isInBackground(waiting) {
		_ = d.writeJSON(d.problemPath(), err.Error()) // On a full disk, the script sees an empty file.
	}
}

func (d *Dir) hasProblem() bool {
	return d.cfg.User.Do(func() error {
		_, err := os.Lstat(d.problemPath())
		return err
	}) == nil
}

// finishBackgroundCommit gives a commit some time to complete after the process has exited. The failure of a gang's member is
// reported at once, because the order of the reports shows which member has caused the others to fail.
func (d *Dir) finishBackgroundCommit(outcome Outcome) {
	var timeout time.Duration
	switch {
	case outcome == Succeeded: // Only a fork could use the checkpoint.
		timeout = lastMergeTimeout
	case outcome == Failed && d.cfg.Size == 1:
		timeout = lastSaveTimeout
	}
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline) && !d.hasProblem(); time.Sleep(pollInterval) {
		waiting, _ := d.requests()
		if _, isComplete, _ := agreedStep(waiting); !isInBackground(waiting) || (d.cfg.Size == 1 && !isComplete) {
			return
		}
	}
}
