package loopfiles

import (
	"bytes"
	"encoding/binary"
	"errors"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// watcher uses inotify(7), so that a step without changes costs one system call however many files there are.
type watcher struct {
	descriptor int                // negative if inotify is unavailable
	names      map[int32][]string // by watch
	buffer     [4096]byte
}

func newWatcher() *watcher {
	descriptor, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		descriptor = -1
	}
	return &watcher{descriptor: descriptor, names: make(map[int32][]string)}
}

// add watches the file or directory at path, if it exists, and reports its events under name.
func (w *watcher) add(name, path string) {
	const mask = unix.IN_MODIFY | unix.IN_ATTRIB | unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVE
	if w.descriptor < 0 {
		return
	}
	watch, err := unix.InotifyAddWatch(w.descriptor, path, mask)
	switch {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENOTDIR): // The watch of a parent reports its creation.
	case err != nil:
		w.close()
	case !slices.Contains(w.names[int32(watch)], name):
		w.names[int32(watch)] = append(w.names[int32(watch)], name)
	}
}

// drain returns the events since the last call, and reports whether the list is complete.
func (w *watcher) drain() (events []event, isComplete bool) {
	isComplete = w.descriptor >= 0
	for isComplete {
		n, err := unix.Read(w.descriptor, w.buffer[:])
		if err != nil || n <= 0 {
			return events, errors.Is(err, unix.EAGAIN)
		}
		for rest := w.buffer[:n]; len(rest) > 0; {
			var e unix.InotifyEvent
			size, _ := binary.Decode(rest, binary.NativeEndian, &e) // The kernel returns only whole events.
			child := string(bytes.TrimRight(rest[size:][:e.Len], "\x00"))
			rest = rest[size+int(e.Len):]
			for _, name := range w.names[e.Wd] {
				events = append(events, event{name: filepath.Join(name, child), isWrite: e.Mask == unix.IN_MODIFY})
			}
			if e.Mask&unix.IN_IGNORED != 0 {
				delete(w.names, e.Wd)
			}
			isComplete = isComplete && e.Mask&unix.IN_Q_OVERFLOW == 0
		}
	}
	return events, false
}

func (w *watcher) close() {
	if w.descriptor >= 0 {
		_ = unix.Close(w.descriptor) // It was only read.
		w.descriptor = -1
	}
}
