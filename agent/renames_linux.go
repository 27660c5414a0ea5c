package agent

import (
	"bytes"
	"encoding/binary"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// renameWatcher uses inotify(7) to track the entries that are renamed into directories. Timestamps cannot reveal a
// rename in the same clock tick as the last write. The process shares one watcher, because a user may have only about a
// hundred inotify instances.
type renameWatcher struct {
	mu               sync.Mutex
	events           int                               // the inotify descriptor; negative if unavailable
	names            map[int32]map[string]creationKind // by watch; only names that have not been written to since their rename
	dotRenameCookies map[int32]uint32                  // by watch: the cookie of the last rename from a name that starts with a dot
}

var sharedWatcher = sync.OnceValue(func() *renameWatcher {
	events, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		events = -1
	}
	return &renameWatcher{events: events, names: make(map[int32]map[string]creationKind), dotRenameCookies: make(map[int32]uint32)}
})

// watchRenames tracks the renames into dir until stop is called. creationOf reports how an entry was created.
func watchRenames(dir string) (creationOf func(name string) creationKind, stop func()) {
	r := sharedWatcher()
	r.mu.Lock()
	defer r.mu.Unlock()
	watch, err := unix.InotifyAddWatch(r.events, dir, unix.IN_MOVED_FROM|unix.IN_MOVED_TO|unix.IN_CREATE|unix.IN_CLOSE_WRITE)
	if err != nil {
		return func(string) creationKind { return creationUnknown }, func() {}
	}
	r.names[int32(watch)] = make(map[string]creationKind)
	creationOf = func(name string) creationKind {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.drain()
		return r.names[int32(watch)][name]
	}
	return creationOf, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.names, int32(watch))
		delete(r.dotRenameCookies, int32(watch))
		_, _ = unix.InotifyRmWatch(r.events, uint32(watch)) // fails if the directory has been deleted
		r.drain()
	}
}

// drain processes all queued events. The caller holds r.mu.
func (r *renameWatcher) drain() {
	var buffer [4096]byte
	for {
		n, err := unix.Read(r.events, buffer[:])
		if err != nil || n <= 0 {
			return
		}
		for events := buffer[:n]; len(events) > 0; {
			var event unix.InotifyEvent
			size, _ := binary.Decode(events, binary.NativeEndian, &event) // the kernel returns only whole events
			name := string(bytes.TrimRight(events[size:][:event.Len], "\x00"))
			events = events[size+int(event.Len):]
			switch names := r.names[event.Wd]; {
			case event.Mask&unix.IN_Q_OVERFLOW != 0: // Events were lost, so any entry may have been written to.
				for _, names := range r.names {
					clear(names)
				}
			case names != nil && event.Mask&unix.IN_MOVED_TO != 0:
				names[name] = createdByRename
				if event.Cookie == r.dotRenameCookies[event.Wd] {
					names[name] = createdByCommit
				}
			case names != nil && event.Mask&unix.IN_MOVED_FROM != 0 && strings.HasPrefix(name, "."):
				r.dotRenameCookies[event.Wd] = event.Cookie
			default:
				delete(names, name)
			}
		}
	}
}
