package shareddir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/wait"
)

// stamp detects whether an entry has changed. A directory's stamp holds only its mode, so that a change to its contents
// does not count as a change to the directory itself.
type stamp struct {
	Mode         fs.FileMode
	Bytes        int64
	Inode        uint64
	Ctime, Mtime int64 // nanoseconds
}

// stamps describes a directory, by relative path.
type stamps map[string]stamp

// errUnstorable marks errors that only the command can fix.
var errUnstorable = errors.New("$WEIR_CHECKPOINTS cannot be stored")

// scan lists the checkpoint directory. It skips sockets, pipes and devices, and entries that disappear meanwhile.
func (d *Dir) scan() (stamps, error) { return d.scanBelow(".") }

// scanBelow is like scan for one entry of the checkpoint directory.
func (d *Dir) scanBelow(name string) (stamps, error) {
	found, root := make(stamps), d.path(checkpointsDir)
	err := d.cfg.User.Do(func() error {
		return filepath.WalkDir(filepath.Join(root, name), func(path string, entry fs.DirEntry, err error) error {
			var stat unix.Stat_t
			if err == nil {
				err = unix.Lstat(path, &stat)
			}
			switch {
			case errors.Is(err, fs.ErrNotExist):
				return nil
			case err == nil && path == root && !entry.IsDir():
				return errors.New("it is no longer a directory; do not replace it with a link or a file")
			case err != nil || path == root || entry.Type()&^(fs.ModeDir|fs.ModeSymlink) != 0:
				return err
			case !utf8.ValidString(path):
				return fmt.Errorf("the name %q is not valid UTF-8; rename the file", path)
			case len(found) == command.MaxEntries:
				return fmt.Errorf("it has more than %d files; delete old checkpoints", command.MaxEntries)
			}
			s := stamp{Mode: entry.Type() | fs.FileMode(stat.Mode).Perm()}
			if !entry.IsDir() {
				s.Bytes, s.Inode, s.Ctime, s.Mtime = stat.Size, stat.Ino, stat.Ctim.Nano(), stat.Mtim.Nano()
			}
			found[path[len(root)+1:]] = s
			return nil
		})
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnstorable, err)
	}
	return found, nil
}

// awaitTick waits until the file system's clock has advanced past all stamps. A write in the same tick as the previous
// one would leave a stamp unchanged.
func (s stamps) awaitTick(ctx context.Context) {
	var newest int64
	for _, entry := range s {
		newest = max(newest, entry.Ctime)
	}
	tick := 20 * time.Millisecond
	if newest%int64(time.Second) == 0 { // The file system records whole seconds.
		tick += time.Second
	}
	wait.Sleep(ctx, min(tick, time.Until(time.Unix(0, newest).Add(tick))))
}

// store returns the entry for a path, after uploading its content if it is a file.
func (d *Dir) store(ctx context.Context, name string, s stamp, upload command.Upload) (*command.Entry, error) {
	path := filepath.Join(d.path(checkpointsDir), name)
	entry := &command.Entry{Mode: s.Mode, Modified: s.Mtime}
	var file *os.File
	err := d.cfg.User.Do(func() (err error) {
		switch {
		case s.Mode.IsRegular():
			file, err = os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW, 0)
		case s.Mode.IsDir():
			var info fs.FileInfo
			if info, err = os.Lstat(path); err == nil {
				entry.Modified = info.ModTime().UnixNano()
			}
		default:
			entry.Link, err = os.Readlink(path)
		}
		return err
	})
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w: %w", errUnstorable, err)
	}
	if file == nil {
		return entry, err
	}
	defer file.Close()
	entry.Upload = upload
	if command.IsInShare(name) {
		entry.Bytes, entry.IsList = s.Bytes, true
		entry.Digest, err = upload.PutList(ctx, d.cfg.Store, d.cfg.Location.Step, file, s.Bytes)
		return entry, err
	}
	info, err := file.Stat() // The file may have been replaced since the scan.
	if err != nil {
		return nil, err
	}
	ref, err := upload.Put(ctx, d.cfg.Store, d.cfg.Location.Step, io.NewSectionReader(file, 0, info.Size()))
	entry.Bytes = ref.Bytes
	entry.Digest = ref.Digest
	return entry, err
}
