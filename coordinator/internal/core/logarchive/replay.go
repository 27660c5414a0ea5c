package logarchive

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/state"
)

// Select returns the newest stream of the cluster that has this key. If several clusters have the key, the cluster
// argument chooses among them. Select refuses a key that opens only an outdated stream, because restoring that stream
// would silently lose all later entries. It also refuses to choose between open timelines; see Only.
func (l *Listing) Select(keyName, cluster string) (Stream, error) {
	newest := make(map[string]object) // snapshots, by cluster
	var candidates []string
	open := make(map[string][]Timeline) // by cluster
	for _, o := range l.objects {
		id := o.stream.Timeline.Cluster()
		if o.kind != kindSnapshot || (cluster != "" && id != cluster) {
			continue
		}
		if open[id] == nil {
			open[id] = l.OpenTimelines(id)
		}
		if slices.Contains(open[id], o.stream.Timeline) && o.last > newest[id].last {
			newest[id] = o
		}
		if o.stream.KeyName == keyName && !slices.Contains(candidates, id) {
			candidates = append(candidates, id)
		}
	}
	if len(candidates) == 1 {
		if err := l.checkUnambiguous(candidates[0]); err != nil {
			return Stream{}, err
		}
	}
	switch {
	case len(newest) == 0 && cluster != "":
		return Stream{}, fmt.Errorf("log archive: not found in the blob store for cluster %s; check --cluster", cluster)
	case len(newest) == 0:
		return Stream{}, errors.New("log archive: not found in the blob store; check --storage, or restore from a backup file")
	case len(candidates) > 1:
		lastWrites := l.lastWrites()
		for i, id := range candidates {
			candidates[i] = fmt.Sprintf("%s (last written %s)", id, lastWrites[newest[id].stream.Timeline].Format(time.RFC3339))
		}
		return Stream{}, fmt.Errorf("log archive: several clusters in this blob store use this cluster secret: %s; "+
			"select one with 'weir admin restore --cluster ID'", strings.Join(candidates, ", "))
	case len(candidates) == 0 || newest[candidates[0]].stream.KeyName != keyName:
		return Stream{}, errors.New("log archive: encrypted with a different cluster secret; " +
			`if you ran 'weir admin rotate-secret', use the secret in the "new" field of a coordinator's secrets.json`)
	}
	return newest[candidates[0]].stream, nil
}

// Replayed describes the state that Replay has built.
type Replayed struct {
	Index, Term uint64
	// Time is when the state was current.
	Time time.Time
	// Problems describes damaged objects and lost entries.
	Problems []string
}

// Replay loads the newest intact snapshot of a stream into m and applies the entries after it, up to the first gap.
// A failing store is an error, so that a restore does not mistake it for the end of the log.
func Replay(ctx context.Context, store blob.Store, l *Listing, stream Stream, key *Key, m *state.Machine) (r Replayed, err error) {
	var end uint64 // highest listed index
	for _, snapshot := range slices.Backward(l.filter(stream, kindSnapshot)) {
		end = max(end, snapshot.last)
		if err = r.load(ctx, store, snapshot, key, m); !errors.Is(err, errCorrupt) {
			break
		}
		r.Problems = append(r.Problems, err.Error())
	}
	if errors.Is(err, errCorrupt) || end == 0 {
		return r, fmt.Errorf("log archive: no snapshot is intact (%s); restore from a backup file", strings.Join(r.Problems, "; "))
	} else if err != nil {
		return r, fmt.Errorf("log archive: %w", err)
	}
	for _, segment := range l.filter(stream, kindSegment) {
		end = max(end, segment.last)
		if segment.first > r.Index+1 || segment.last <= r.Index {
			continue
		}
		if err := r.apply(ctx, store, segment, key, m); errors.Is(err, errCorrupt) {
			r.Problems = append(r.Problems, err.Error())
		} else if err != nil {
			return r, fmt.Errorf("log archive: %s: %w", segment.Key, err)
		}
	}
	if end > r.Index {
		r.Problems = append(r.Problems, fmt.Sprintf("log entries %d to %d are lost: the archive has a gap", r.Index+1, end))
	}
	return r, nil
}

func (r *Replayed) load(ctx context.Context, store blob.Store, snapshot object, key *Key, m *state.Machine) error {
	encoded, err := key.get(ctx, store, snapshot.Key)
	if err != nil {
		return err
	}
	var meta manifest
	if err := json.Unmarshal(encoded, &meta); err != nil {
		return fmt.Errorf("%s: %w", snapshot.Key, err)
	}
	get := func(n int) ([]byte, error) {
		return key.get(ctx, store, snapshot.stream.partKey(snapshot.last, snapshot.id, n))
	}
	if err := m.Restore(&partReader{get: get, parts: meta.Parts}); err != nil {
		return err
	}
	r.Index, r.Term, r.Time = snapshot.last, meta.Term, meta.Time
	return nil
}

func (r *Replayed) apply(ctx context.Context, store blob.Store, segment object, key *Key, m *state.Machine) error {
	content, err := key.get(ctx, store, segment.Key)
	if err != nil {
		return err
	}
	term, err := readSegment(content, func(index uint64, data []byte) error {
		if index <= r.Index { // The segments of two leaders may overlap.
			return nil
		}
		entry := new(weirv1.Entry)
		if proto.Unmarshal(data, entry) != nil {
			entry = nil // Apply rejects it, as it did on the coordinators.
		}
		if entryTime := entry.GetTime().AsTime(); entryTime.After(r.Time) {
			r.Time = entryTime
		}
		if result := m.Apply(index, entry); errors.Is(result.Err, state.ErrNewer) {
			return result.Err
		}
		return nil
	})
	r.Index, r.Term = segment.last, max(r.Term, term)
	return err
}
