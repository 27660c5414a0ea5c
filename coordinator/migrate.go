package coordinator

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/weir-ml/weir/coordinator/internal/consensus/wal"
	"github.com/weir-ml/weir/internal/host/atomicfile"
)

// The first release kept entries, terms and votes in one file. They are copied when a newer one opens the directory; the last act
// puts a note into the place of that file. As long as the file is there, it is what counts, and what was copied is made anew: so a
// copy that was cut off does no harm. The note keeps the first release from taking the directory for that of a new cluster.

// note is what people read if they look for the reason why an older release refuses the directory.
const note = `The log of this coordinator lies in the folder "entries" and in the file "votes.db".
Releases of Weir before that cannot read it and refuse this file: "invalid database". Install the newer release again.
`

// copyBytes is about how much is copied by one write.
const copyBytes = 4 << 20

// migrate takes over the log of the first release, if there is one. The caller holds the directory.
func migrate(directory string, votes *raftboltdb.BoltStore) error {
	name := filepath.Join(directory, releasedFile)
	noted, err := isNote(name)
	if err != nil || noted {
		return err
	}
	if _, err := os.Stat(name); errors.Is(err, os.ErrNotExist) {
		return atomicfile.Replace(name, []byte(note))
	}
	entries := filepath.Join(directory, entriesFolder)
	if err := copyReleased(directory, entries, votes); err != nil {
		err = fmt.Errorf("migrate the Raft log of an older release in %s (the original is unchanged): %w", directory, err)
		return errors.Join(err, os.RemoveAll(entries)) // it may be what fills the disk
	}
	return atomicfile.Replace(name, []byte(note)) // at once and for good
}

func isNote(name string) (bool, error) {
	info, err := os.Stat(name)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	} else if err != nil || info.Size() != int64(len(note)) {
		return false, err
	}
	content, err := os.ReadFile(name)
	return string(content) == note, err
}

// copyReleased makes the folder of entries, and writes the votes.
func copyReleased(directory, entries string, votes *raftboltdb.BoltStore) (err error) {
	released, err := openBolt(directory, releasedFile)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, released.Close()) }()
	if err := copyVotes(votes, released); err != nil {
		return err
	}
	if err := os.RemoveAll(entries); err != nil {
		return err
	}
	log, err := wal.Open(entries)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	return copyEntries(log, released)
}

// copyVotes copies everything that raft keeps outside its log.
func copyVotes(to, from raft.StableStore) error {
	for _, key := range []string{"CurrentTerm", "LastVoteTerm", "LastVoteCand"} {
		value, err := from.Get([]byte(key))
		if errors.Is(err, raftboltdb.ErrKeyNotFound) {
			continue // it has never voted
		}
		if err == nil {
			err = to.Set([]byte(key), value)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

// copyEntries copies all entries. The first release has left a gap before those that follow a snapshot of its leader; what lies before it is
// part of that snapshot.
func copyEntries(to, from raft.LogStore) error {
	first, err := from.FirstIndex()
	if err != nil {
		return err
	}
	last, err := from.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	var batch []*raft.Log
	bytes := 0
	store := func() error {
		err := to.StoreLogs(batch)
		batch, bytes = nil, 0
		return err
	}
	for index := first; index <= last; index++ {
		entry := new(raft.Log)
		if err := from.GetLog(index, entry); errors.Is(err, raft.ErrLogNotFound) {
			if err := store(); err != nil {
				return err
			}
			continue
		} else if err != nil {
			return err
		}
		batch, bytes = append(batch, entry), bytes+len(entry.Data)
		if bytes >= copyBytes {
			if err := store(); err != nil {
				return err
			}
		}
	}
	return store()
}
