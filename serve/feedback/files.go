package feedback

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/atomicfile"
)

const suffix = ".journal"

// files writes the journals of one gateway, one after the other. Whoever writes to one holds its lock, so one that can be locked is
// complete, however its gateway has ended.
type files struct {
	folder  string
	session string
	number  int
	file    *os.File // nil if none is open
}

func newFiles(folder string) *files {
	// Names sort by the time at which gateways began.
	return &files{folder: folder, session: fmt.Sprintf("%012x-%s", time.Now().UnixMilli(), strings.ToLower(rand.Text()[:8]))}
}

// write appends news by the hashes of their trials, and returns when they are on the disk.
func (f *files) write(news map[uint64]*weirv1.TrialNews) error {
	var content []byte
	for hash, n := range news {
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
		// It may end in the middle of a frame, so nothing may follow there.
		return errors.Join(err, f.rotate())
	}
	return nil
}

// open begins the next journal if none is open. It gets its name when it is locked.
func (f *files) open() error {
	if f.file != nil {
		return nil
	}
	f.number++
	name := filepath.Join(f.folder, fmt.Sprintf("%s.%08d", f.session, f.number))
	file, err := os.OpenFile(name+".new", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = lock(file)
	if err == nil {
		err = os.Rename(name+".new", name+suffix)
	}
	if err == nil {
		err = atomicfile.SyncFolder(f.folder)
	}
	if err != nil {
		return errors.Join(err, file.Close())
	}
	f.file = file
	return nil
}

// rotate ends the open journal, if there is one.
func (f *files) rotate() error {
	if f.file == nil {
		return nil
	}
	file := f.file
	f.file = nil
	return file.Close()
}

// lock takes the lock of a file, or fails at once if another process has it.
func lock(file *os.File) error { return unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB) }
