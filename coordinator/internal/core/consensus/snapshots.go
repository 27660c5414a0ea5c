package consensus

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	snapshotsDir = "snapshots"
	// Raft's snapshot store ignores the directories that end in ignoredSuffix.
	ignoredSuffix = ".tmp"
	damagedSuffix = ".damaged" + ignoredSuffix
)

// rejectMisplacedSnapshots hides the snapshots whose position in the log is damaged, so that Raft falls back to an earlier one.
//
// Raft's checksum covers a snapshot's state, but not its term and index, and a wrong index makes the node skip or repeat
// entries. The name of the directory has a second copy of both, also in the snapshots of earlier releases.
func rejectMisplacedSnapshots(directory string, logger hclog.Logger) error {
	found, err := os.ReadDir(filepath.Join(directory, snapshotsDir))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	for _, entry := range found {
		path := filepath.Join(directory, snapshotsDir, entry.Name())
		if strings.HasSuffix(path, ignoredSuffix) || !isMisplaced(path) {
			continue
		}
		if err := os.Rename(path, path+damagedSuffix); err != nil {
			return err
		}
		logger.Error("the metadata of a snapshot is damaged; continuing without it", "moved_to", path+damagedSuffix)
	}
	return nil
}

func isMisplaced(snapshot string) bool {
	var meta raft.SnapshotMeta
	encoded, err := os.ReadFile(filepath.Join(snapshot, "meta.json"))
	if err != nil || json.Unmarshal(encoded, &meta) != nil {
		return false // Raft skips it.
	}
	return meta.ID != filepath.Base(snapshot) || !strings.HasPrefix(meta.ID, fmt.Sprintf("%d-%d-", meta.Term, meta.Index))
}
