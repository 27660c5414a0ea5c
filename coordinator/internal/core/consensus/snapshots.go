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
	"github.com/weir-ml/weir/internal/host/checksum"
)

const (
	snapshotsDir = "snapshots"
	metaFile     = "meta.json"
	// Raft's snapshot store ignores the directories that end in ignoredSuffix.
	ignoredSuffix = ".tmp"
	damagedSuffix = ".damaged" + ignoredSuffix
)

// tidySnapshots removes the snapshots that a crash left unfinished, which Raft keeps forever. It hides those whose
// metadata is damaged, so that Raft falls back to an earlier one.
//
// Raft's checksum covers a snapshot's state, but not its term and index, and a wrong index makes the node skip or repeat
// entries. The name of the directory has a second copy of both, also in the snapshots of earlier releases.
func tidySnapshots(directory string, logger hclog.Logger) error {
	found, err := os.ReadDir(filepath.Join(directory, snapshotsDir))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	for _, entry := range found {
		path := filepath.Join(directory, snapshotsDir, entry.Name())
		switch {
		case strings.HasSuffix(path, damagedSuffix): // It is kept for inspection.
		case strings.HasSuffix(path, ignoredSuffix):
			if err := os.RemoveAll(path); err != nil {
				logger.Warn("cannot remove an unfinished snapshot", "error", err)
			}
		case isMisplaced(path) || checksum.CheckSeal(filepath.Join(path, metaFile)) != nil:
			if err := os.Rename(path, path+damagedSuffix); err != nil {
				return err
			}
			logger.Error("the metadata of a snapshot is damaged; continuing without it", "moved_to", path+damagedSuffix)
		}
	}
	return nil
}

func isMisplaced(snapshot string) bool {
	var meta raft.SnapshotMeta
	encoded, err := os.ReadFile(filepath.Join(snapshot, metaFile))
	if err != nil || json.Unmarshal(encoded, &meta) != nil {
		return false // Raft skips it.
	}
	return meta.ID != filepath.Base(snapshot) || !strings.HasPrefix(meta.ID, fmt.Sprintf("%d-%d-", meta.Term, meta.Index))
}

// sealedSnapshots adds a checksum to the metadata of each snapshot, which has the members of the cluster.
type sealedSnapshots struct {
	raft.SnapshotStore
	directory string
}

func (s sealedSnapshots) Create(
	version raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, transport raft.Transport,
) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, members, membersIndex, transport)
	if err != nil {
		return nil, err
	}
	return sealingSink{sink, filepath.Join(s.directory, snapshotsDir, sink.ID(), metaFile)}, nil
}

type sealingSink struct {
	raft.SnapshotSink
	metaPath string
}

func (s sealingSink) Close() error {
	defer checksum.Seal(s.metaPath)
	return s.SnapshotSink.Close()
}
