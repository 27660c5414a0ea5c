package logarchive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
)

// BehindError is the evidence that the cluster has lost committed entries, which the archive still has (LA12).
type BehindError struct {
	// Index is an archived entry that the leader's log lacks, or has replaced with another.
	Index uint64
}

func (e *BehindError) Error() string {
	return fmt.Sprintf("the cluster is behind its log archive, which has a change that the coordinators lack (log entry %d), so it accepts no requests; "+
		"data directories were probably rolled back. An admin must stop all coordinators and choose a history: "+
		"'weir admin restore --storage URL --secret-file FILE --dir EMPTY_DIR' keeps the archive's, which is usually right, and "+
		"'weir admin restore --dir DIR' keeps that of one coordinator", e.Index)
}

// Verify returns a BehindError if the archive has entries that the leader lacks. Any other error leaves that open. It writes
// nothing to the store, and is safe for concurrent use.
func (s *Shipper) Verify(ctx context.Context) error {
	if head, _, err := s.source.Head(); err != nil || head.Archive == nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	listing, err := List(ctx, s.store)
	if err != nil {
		return err
	}
	return s.verify(ctx, listing)
}

func (s *Shipper) verify(ctx context.Context, listing *Listing) error {
	if missing, err := s.missingEntry(ctx, listing); err != nil || missing == 0 {
		return err
	}
	// A deposed leader also lacks the entries of its successor, but it cannot commit a barrier.
	if err := s.source.Barrier(ctx); err != nil {
		return err
	}
	missing, err := s.missingEntry(ctx, listing)
	if err != nil || missing == 0 {
		return err
	}
	return &BehindError{missing}
}

// missingEntry returns the index of an archived entry that the leader has not applied, or 0.
func (s *Shipper) missingEntry(ctx context.Context, listing *Listing) (uint64, error) {
	head, _, err := s.source.Head()
	if err != nil {
		return 0, err
	}
	newest := listing.newest(head.stream().Timeline)
	if newest.last > head.Index {
		return newest.last, nil
	}
	if newest.kind != kindSegment || newest.stream != head.stream() {
		return 0, nil
	}
	// The log may have grown past the archive with other entries, for example while the store was unreachable.
	content, err := head.Key.get(ctx, s.store, newest.Key)
	if errors.Is(err, errCorrupt) {
		return 0, nil // The first snapshot of the term supersedes it.
	} else if err != nil {
		return 0, err
	}
	var missing uint64
	_, err = readSegment(content, func(index uint64, archived []byte) error {
		logged, err := s.source.Command(index)
		if errors.Is(err, ErrCompacted) {
			return nil
		}
		if err == nil && !bytes.Equal(logged, archived) {
			missing = index
		}
		return err
	})
	return missing, err
}

// newest returns the segment that has the last entry of a timeline, or else the snapshot. It is zero if there is neither.
func (l *Listing) newest(timeline Timeline) (newest object) {
	for _, o := range l.objects {
		isNewer := o.last > newest.last || (o.last == newest.last && o.kind == kindSegment)
		if o.stream.Timeline == timeline && o.kind != kindPart && isNewer {
			newest = o
		}
	}
	return newest
}
