//go:build !linux

package loopfiles

// watcher reports nothing on this platform, so every step scans the outputs.
type watcher struct{}

func newWatcher() *watcher { return new(watcher) }

func (*watcher) add(_, _ string) {}

func (*watcher) drain() (events []event, isComplete bool) { return nil, false }

func (*watcher) close() {}
