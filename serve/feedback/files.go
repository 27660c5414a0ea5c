package feedback

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/atomicfile"
)

const journalSuffix = ".journal"

// journalFiles writes the sequence of journal files of one gateway. The writer holds a lock on the open file, so a file
// that can be locked is complete, however its gateway exited (J3).
type journalFiles struct {
	dir     string
	session string
	seq     int
	file    *os.File // nil if none is open
}

func newJournalFiles(dir string) *journalFiles {
	return &journalFiles{dir: dir, session: newSession()}
}

// newSession returns a unique name for a writer of segments. Names sort by start time.
func newSession() string {
	return fmt.Sprintf("%012x-%s", time.Now().UnixMilli(), strings.ToLower(rand.Text()[:8]))
}

// write appends one frame per rollout, keyed by the hash of its id, and syncs the file.
func (f *journalFiles) write(events map[uint64]*weirv1.TrialNews) error {
	var content []byte
	for hash, n := range events {
		encoded, err := proto.Marshal(n)
		if err != nil {
			return fmt.Errorf("encode rollout feedback: %w", err)
		}
		content = appendFrame(content, hash, encoded)
	}
	if err := f.open(); err != nil {
		return err
	}
	_, err := f.file.Write(content)
	if err == nil {
		err = f.file.Sync()
	}
	if err != nil {
		// The file may end in a partial frame, so nothing more may be appended to it.
		return errors.Join(err, f.rotate())
	}
	return nil
}

// open starts the next file if none is open. The file gets its final name only after it is locked, so Upload never
// takes it early.
func (f *journalFiles) open() error {
	if f.file != nil {
		return nil
	}
	f.seq++
	name := filepath.Join(f.dir, fmt.Sprintf("%s.%08d", f.session, f.seq))
	file, err := os.OpenFile(name+".new", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = tryLock(file)
	if err == nil {
		err = os.Rename(name+".new", name+journalSuffix)
	}
	if err == nil {
		err = atomicfile.SyncDir(f.dir)
	}
	if err != nil {
		return errors.Join(err, file.Close())
	}
	f.file = file
	return nil
}

// rotate closes the open file, if any, which releases its lock.
func (f *journalFiles) rotate() error {
	if f.file == nil {
		return nil
	}
	file := f.file
	f.file = nil
	return file.Close()
}

// tryLock takes an exclusive lock on a file without blocking.
func tryLock(file *os.File) error { return unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB) }

// frameHeader is the size of the header of a journal frame.
//
// A journal is a sequence of little-endian frames. Everything after a corrupt frame is lost, but a crash can corrupt
// only the last one.
//
//	offset  bytes  meaning
//	     0      4  payload length n
//	     4      4  CRC-32C of the bytes from offset 8
//	     8      8  hash of the rollout's id, see traffic.RolloutHash
//	    16      n  payload: a weirv1.TrialNews
const frameHeader = 16

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func appendFrame(b []byte, rollout uint64, events []byte) []byte {
	start := len(b)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(events)))
	b = binary.LittleEndian.AppendUint32(b, 0)
	b = binary.LittleEndian.AppendUint64(b, rollout)
	b = append(b, events...)
	binary.LittleEndian.PutUint32(b[start+4:], crc32.Checksum(b[start+8:], castagnoli))
	return b
}

// nextFrame splits off the first frame of b. ok is false at the end of the journal or at a corrupt frame.
func nextFrame(b []byte) (rollout uint64, events, rest []byte, ok bool) {
	if len(b) < frameHeader {
		return 0, nil, nil, false
	}
	length := uint64(binary.LittleEndian.Uint32(b))
	if length > uint64(len(b)-frameHeader) {
		return 0, nil, nil, false
	}
	end := frameHeader + int(length)
	if crc32.Checksum(b[8:end], castagnoli) != binary.LittleEndian.Uint32(b[4:]) {
		return 0, nil, nil, false
	}
	return binary.LittleEndian.Uint64(b[8:]), b[frameHeader:end], b[end:], true
}
