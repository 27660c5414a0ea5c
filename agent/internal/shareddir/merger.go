package shareddir

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

// merger turns the parts of all machines into checkpoints. It is not safe for concurrent use.
type merger struct {
	dir      *Dir
	location command.Location // the location of the next checkpoint
	tree     command.Tree
	parts    map[uint32]part // the latest part from each writer
	explicit bool
	receipt  receipt
	unsent   bool // the receipt has yet to be stored
	note     string
}

// newMerger returns the merger for one launch of a gang. It is called before rank 0 joins the rendezvous, so no rank has
// published yet.
func newMerger(ctx context.Context, d *Dir) (m *merger, err error) {
	// A cluster that was restored from a backup may reuse a start number, and the old receipt with that number would
	// wrongly release commits.
	if err := blob.DeleteAll(ctx, d.cfg.Store, d.key("")); err != nil {
		return nil, fmt.Errorf("prepare the blob store for checkpoints: %w", err)
	}
	m = &merger{dir: d, location: d.cfg.Location, parts: make(map[uint32]part), receipt: receipt{Completed: make(map[uint32]uint64)}}
	if d.restored != nil && !d.isInherited(d.restored) {
		if m.tree, err = command.ReadTree(ctx, d.cfg.Store, d.restored.GetManifest()); err != nil {
			return nil, fmt.Errorf("read checkpoint %d: %w", d.restored.GetVersion(), err)
		}
	}
	m.tree.Try = m.location.Try
	m.tree.Started = m.location.Started
	m.tree.Merged = nil
	return m, nil
}

// run merges until ctx is canceled. Once the command commits explicitly, the store is polled only while a rank on this
// machine waits, because no commit can be complete without rank 0.
func (m *merger) run(ctx context.Context) {
	idleAt := time.Now()
	for interval := pollInterval; wait.Sleep(ctx, interval); {
		waiting, explicit := m.dir.requests()
		m.explicit = m.explicit || explicit
		interval = scanInterval
		if m.explicit {
			if len(waiting) == 0 && !m.unsent {
				idleAt, interval = time.Now(), pollInterval
				continue
			}
			interval = min(max(pollInterval, time.Since(idleAt)/4), scanInterval)
		}
		changed, err := m.refresh(ctx)
		if err == nil && (m.explicit || !changed) { // Without a commit, other machines get time to report their writes.
			err = m.merge(ctx)
		}
		if err != nil {
			m.dir.report(ctx, err)
			interval = retryInterval
		}
	}
}

// flush merges once more after rank 0 has exited. If rank 0 was asked to stop, the other ranks may be saving too, so
// flush waits for them.
func (m *merger) flush(ctx context.Context, stopped bool) error {
	_, explicit := m.dir.requests()
	m.explicit = m.explicit || explicit
	for start := time.Now(); ; wait.Sleep(ctx, scanInterval) {
		if _, err := m.refresh(ctx); err != nil {
			return err
		}
		elapsed := time.Since(start)
		if m.explicit || !stopped || m.dir.cfg.Size == 1 || (elapsed > quietPeriod && !m.isBusy()) || elapsed > lastMergeTimeout {
			return m.merge(ctx)
		}
	}
}

// refresh reads the new parts, and reports whether there were any.
func (m *merger) refresh(ctx context.Context) (changed bool, err error) {
	prefix := m.dir.key(partsDir)
	objects, err := m.dir.cfg.Store.List(ctx, prefix)
	if err != nil {
		return false, err
	}
	for _, o := range objects {
		var next part
		if _, err := fmt.Sscanf(strings.TrimPrefix(o.Key, prefix), partFormat, &next.Writer, &next.Seq); err != nil || next.Seq <= m.parts[next.Writer].Seq {
			continue
		}
		if err := m.dir.get(ctx, o.Key, &next); errors.Is(err, blob.ErrNotFound) {
			next.Busy = true // Its successor is read next time.
		} else if err != nil {
			return changed, err
		}
		m.parts[next.Writer], m.explicit, changed = next, m.explicit || next.Explicit, true
	}
	return changed, nil
}

func (m *merger) isBusy() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(m.parts)), func(p part) bool { return p.Busy })
}

// merge stores a checkpoint if the parts form a new one, and acknowledges them.
func (m *merger) merge(ctx context.Context) (err error) {
	var parts []command.Part
	waiting := make(map[uint32]request)
	for _, writer := range slices.Sorted(maps.Keys(m.parts)) {
		if p := m.parts[writer]; p.Seq > m.receipt.Completed[writer] {
			parts = append(parts, p.Part)
			maps.Copy(waiting, p.Waiting)
		}
	}
	step, complete, failure := agreedStep(waiting)
	if len(parts) > 0 && !m.isBusy() && (complete || !m.explicit) {
		switch {
		case !complete:
			err = m.store(ctx, parts, nil)
		case failure == nil:
			if err = m.store(ctx, parts, &step); errors.Is(err, command.ErrInvalidTree) {
				failure, err = err, nil
			}
		}
		if err != nil {
			return err
		}
		for _, p := range parts {
			m.receipt.Completed[p.Writer] = p.Seq
		}
		m.receipt.Merged, m.receipt.Error, m.unsent = m.tree.Merged, "", true
		if failure != nil {
			m.receipt.Error = failure.Error()
		}
	}
	if m.unsent {
		err = m.dir.put(ctx, m.dir.key(receiptKey), m.receipt)
		m.unsent = err != nil
	}
	return err
}

// store merges parts, and stores the result if it was committed or its content is new.
func (m *merger) store(ctx context.Context, parts []command.Part, committedStep *uint64) error {
	next, conflicts := m.tree.Merge(parts)
	if len(conflicts) > 0 && m.note == "" {
		m.note = fmt.Sprintf("several nodes wrote different content to $WEIR_CHECKPOINTS/%s, and only that of the lowest rank was stored; "+
			"include the rank in the file's name, or write it on one rank", conflicts[0])
		m.dir.warn("%s", m.note)
	}
	if committedStep != nil || !next.Equal(m.tree) {
		c, err := command.PutTree(ctx, m.dir.cfg.Store, m.location, next, committedStep)
		if err != nil {
			return err
		}
		m.location.Version++
		m.dir.cfg.OnCheckpoint(c)
	}
	m.tree = next
	return nil
}
