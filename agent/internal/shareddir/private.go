package shareddir

import (
	"context"
	"maps"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/host/uid"
)

// Private stores the checkpoint directory of a single process in the format of a shared one, so that a file is uploaded only
// when it changes (CK11). The caller decides when. It is not safe for concurrent use.
type Private struct {
	publisher
	tree command.Tree
	// settled is the last scan that needs no checkpoint.
	settled stamps
}

// NewPrivate returns a Private for the directory "checkpoints" in base, whose present content needs no checkpoint.
func NewPrivate(base string, store blob.Store, location command.Location, user *uid.User) *Private {
	p := &Private{tree: command.Tree{Try: location.Try, Started: location.Started}}
	p.dir = &Dir{cfg: Config{Store: store, Location: location, User: user}, base: base}
	p.Stored = make(stamps)
	p.settled, _ = p.finished() // The next scan reports the error.
	return p
}

// finished scans the directory, except for the entries whose names start with a dot.
func (p *Private) finished() (stamps, error) {
	found, err := p.dir.scan()
	maps.DeleteFunc(found, func(name string, _ stamp) bool { return strings.HasPrefix(name, ".") })
	return found, err
}

// Scan reports whether the directory has changed since the last checkpoint, and whether it is as in the previous scan.
func (p *Private) Scan() (isNew, isQuiet bool, err error) {
	found, err := p.finished()
	if err != nil {
		return false, false, err
	}
	isQuiet = maps.Equal(found, p.seen)
	p.seen = found
	return len(found) > 0 && !maps.Equal(found, p.settled), isQuiet, nil
}

// Store stores what the last Scan found, without the top-level entries that are superseded. It returns nil if the command has
// written to the directory meanwhile. A command that commits its checkpoints by renaming may continue to do so, and to append.
func (p *Private) Store(ctx context.Context, location command.Location, superseded map[string]bool, isCommitted bool) (*weirv1.Checkpoint, error) {
	found := maps.Clone(p.seen)
	maps.DeleteFunc(found, func(name string, _ stamp) bool {
		top, _, _ := strings.Cut(name, "/")
		return superseded[top]
	})
	found.awaitTick(ctx)
	recordErr := p.record(ctx, found)
	after, err := p.finished()
	if err != nil {
		return nil, err
	}
	if !maps.Equal(after, p.seen) && (recordErr != nil || !isCommitted || found.isOverwrittenIn(after)) {
		return nil, nil
	}
	if recordErr != nil {
		return nil, recordErr
	}
	next, _ := p.tree.Merge([]command.Part{p.Part.Part}) // A single part has no conflicts.
	c, err := command.PutTree(ctx, p.dir.cfg.Store, location, next, nil)
	if err != nil {
		return nil, err
	}
	p.tree, p.settled = next, found
	clear(p.Part.Changes)
	return c, nil
}

// isOverwrittenIn reports whether a later scan shows a file that was changed in place, and has not grown.
func (s stamps) isOverwrittenIn(later stamps) bool {
	for name, before := range s {
		if after, exists := later[name]; exists && after.Inode == before.Inode && after != before && after.Bytes <= before.Bytes {
			return true
		}
	}
	return false
}
