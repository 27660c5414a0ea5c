package shareddir

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/weir-ml/weir/checkpoint/command"
)

// A rank commits by writing a request to $WEIR_COMMITS/RANK, and waits until that file is gone. If the commit has
// failed, $WEIR_COMMITS/RANK.error then holds the reason as a JSON string. Any entry in $WEIR_COMMITS declares that the
// command commits explicitly.
//
// Machines communicate through the blob store, below checkpoints/RUN/STEP/parts/ATTEMPT-START/:
//
//	from/WRITER-SEQ   a machine's latest part
//	receipt           what rank 0 has merged

const maxRequestBytes = 1 << 10

// request is a rank's commit of a training step.
type request struct {
	Step uint64 `json:"step"`
	// Size is the number of ranks that must commit. It exceeds the gang's size if a launcher such as torchrun starts
	// several ranks in each process. Default: the gang's size.
	Size uint32 `json:"size,omitempty"`
	// LocalSize is a lower bound on the number of ranks that use this directory. The upload waits for that many requests,
	// so that it does not include unfinished files.
	LocalSize int `json:"local_size,omitempty"`
	// Background means that the rank does not wait. It leaves command.ScriptDir unchanged, and the commit has nothing else.
	Background bool `json:"background,omitempty"`
}

// part is the status of one machine's directory.
type part struct {
	command.Part
	// Busy means that the directory is changing, so the gang is in the middle of a save. Changes are then omitted.
	Busy bool `json:"busy,omitempty"`
	// Explicit means that the command commits its checkpoints.
	Explicit bool `json:"explicit,omitempty"`
	// Waiting has the requests that existed before the directory was read, by rank.
	Waiting map[uint32]request `json:"waiting,omitempty"`
}

// receipt acknowledges parts.
type receipt struct {
	// Merged has the Seq of each writer's last merged part.
	Merged map[uint32]uint64 `json:"merged"`
	// Completed has the Seq of each writer's last part whose requests have been processed. If they failed, Error has the
	// reason.
	Completed map[uint32]uint64 `json:"completed"`
	Error     string            `json:"error,omitempty"`
}

func (d *Dir) key(name string) string {
	l := d.cfg.Location
	return fmt.Sprintf("checkpoints/%s/parts/%d-%d/%s", l.Step, l.Try, l.Started, name)
}

const (
	partsDir   = "from/"
	partFormat = "%d-%d"
	receiptKey = "receipt"
)

func (d *Dir) partKey(writer uint32, seq uint64) string {
	return d.key(partsDir + fmt.Sprintf(partFormat, writer, seq))
}

func (d *Dir) put(ctx context.Context, key string, value any) error {
	content, _ := json.Marshal(value)                 // Parts and receipts always encode.
	return d.cfg.Store.PutUnsynced(ctx, key, content) // They are not needed after a restart.
}

func (d *Dir) get(ctx context.Context, key string, value any) error {
	content, err := d.cfg.Store.Get(ctx, key, command.MaxTreeBytes)
	if err != nil {
		return err
	}
	return json.Unmarshal(content, value)
}

func (d *Dir) commitsEntries() (entries []os.DirEntry) {
	_ = d.cfg.User.Do(func() (err error) { // Without the directory, no rank can commit.
		entries, err = os.ReadDir(d.path(commitsDir))
		return err
	})
	return entries
}

// requests returns the complete requests on this machine, and whether the command commits explicitly.
func (d *Dir) requests() (waiting map[uint32]request, explicit bool) {
	entries := d.commitsEntries()
	waiting = make(map[uint32]request)
	for _, entry := range entries {
		rank, err := strconv.ParseUint(entry.Name(), 10, 32)
		if err != nil {
			continue
		}
		var r request
		var incomplete *json.SyntaxError
		if err := d.readJSON(d.requestPath(uint32(rank)), maxRequestBytes, &r); err == nil {
			r.Size = cmp.Or(r.Size, d.cfg.Size)
			waiting[uint32(rank)] = r
		} else if !errors.Is(err, os.ErrNotExist) && !(errors.As(err, &incomplete) && incomplete.Offset == 0) {
			d.warn(`the commit request of rank %d is invalid; write JSON such as {"step": 10}`, rank)
		}
	}
	return waiting, len(entries) > 0 || d.isCommitted()
}

func (d *Dir) requestPath(rank uint32) string {
	return filepath.Join(d.path(commitsDir), fmt.Sprint(rank))
}

// release unblocks the waiting ranks. failure is why their commit failed, or "".
func (d *Dir) release(waiting map[uint32]request, failure string) error {
	var paths []string
	for rank := range waiting {
		paths = append(paths, d.requestPath(rank))
	}
	return errors.Join(d.cfg.User.Do(func() error { return os.RemoveAll(d.problemPath()) }), d.respond(paths, failure))
}

// respond ends the requests in some files. failure is why they failed, or "".
func (d *Dir) respond(paths []string, failure string) (err error) {
	for _, path := range paths {
		if failure != "" {
			err = errors.Join(err, d.writeJSON(path+".error", failure))
		}
		err = errors.Join(err, d.cfg.User.Do(func() error { return os.RemoveAll(path) }))
	}
	return err
}

// agreedStep returns the step that the waiting ranks commit. complete is false while a rank is missing.
func agreedStep(waiting map[uint32]request) (step uint64, complete bool, err error) {
	first, ok := waiting[0]
	if !ok || uint32(len(waiting)) < first.Size {
		return 0, false, nil
	}
	for i, rank := range slices.Sorted(maps.Keys(waiting)) {
		switch r := waiting[rank]; {
		case r.Step != first.Step:
			return 0, true, fmt.Errorf("rank 0 commits step %d, but rank %d commits step %d; commit the same step on all ranks", first.Step, rank, r.Step)
		case r.Size != first.Size || rank != uint32(i) || rank >= first.Size:
			return 0, true, fmt.Errorf("rank 0 expects %d ranks, but rank %d of %d commits; check RANK and WORLD_SIZE", first.Size, rank, r.Size)
		}
	}
	return first.Step, true, nil
}
