// Package inputfiles records the input files of a scheduled run on the leader, as a client does for the run that it submits.
//
// The leader reads only what the run's own steps could. For a bucket, source.Access applies the team's policy. A local
// path may name different files on different machines, so the leader reads a file only after a node has confirmed that it
// has the same one. Start with Recorder.
package inputfiles

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/broker"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/workflow"
)

// ErrNoNodes means that local files cannot be confirmed until nodes connect or respond.
var ErrNoNodes = errors.New("no node has confirmed that it has the files, because nodes are disconnected or do not respond")

var (
	errChanged    = errors.New("changed while it was read")
	errNotOnNodes = errors.New("no node can read the same files as the coordinator")
)

// Recorder lists, hashes and stores files for one team. It is safe for concurrent use.
type Recorder struct {
	// Access limits the files and buckets that are read.
	Access source.Access
	// Nodes confirms local files.
	Nodes *broker.FileLocator
	// SingleUser is set if the leader, the nodes and the client are one user on one machine. Files then need no confirmation.
	SingleUser bool
	// Store writes content on behalf of the team.
	Store func(context.Context, *weirv1.StoreObjectsRequest) error
	// Digests, if not nil, remembers the digests of files. It serves all teams, because a lookup needs the open file.
	Digests blob.Store
}

// Check returns the current files of an input, without digests, or an error if the cluster cannot read them in place.
// submitted has the files that a client has found under the same name, if any.
func (r Recorder) Check(ctx context.Context, input workflow.NeededFile, submitted []*weirv1.InputFile) ([]*weirv1.InputFile, error) {
	files, _, err := r.list(ctx, input)
	switch {
	case err != nil:
		return nil, err
	case bucket.IsURL(input.Path):
		object, err := r.Access.Open(ctx, files[0].Path) // The permission to list does not imply the permission to read.
		if err != nil {
			return nil, err
		}
		return files, object.Close()
	case r.SingleUser:
		return files, nil
	case len(submitted) > 0 && !slices.ContainsFunc(submitted, r.Access.InPlace):
		return nil, fmt.Errorf("%s: the coordinator has other files under this path than the client", input.Path)
	}
	if _, err := r.confirm(ctx, files); err != nil {
		return nil, fmt.Errorf("%s: %w", input.Path, err)
	}
	return files, nil
}

// Recording is the result of Record.
type Recording struct {
	Files []*weirv1.InputFile
	// HasHidden is set if a command may read files that are not recorded, so that the run must not reuse results.
	HasHidden bool
}

// Another process may be writing a file, and the nodes of a network file system learn of a change after a delay.
const (
	maxAttempts   = 4
	retryInterval = 20 * time.Second
)

// Record returns the current files of an input with their digests. It stores the small ones, and those that a node lacks.
// It reads those and every large file that is new or has changed, and may take hours.
func (r Recorder) Record(ctx context.Context, input workflow.NeededFile) (Recording, error) {
	for attempt := 1; ; attempt++ {
		recording, err := r.record(ctx, input)
		isTransient := errors.Is(err, errChanged) || errors.Is(err, errNotOnNodes)
		if !isTransient || attempt == maxAttempts || !wait.Sleep(ctx, retryInterval) {
			return recording, err
		}
	}
}

func (r Recorder) record(ctx context.Context, input workflow.NeededFile) (Recording, error) {
	files, hasHidden, err := r.list(ctx, input)
	if err != nil {
		return Recording{}, err
	}
	if !bucket.IsURL(input.Path) {
		survey, err := r.confirm(ctx, files)
		if err != nil {
			return Recording{}, fmt.Errorf("%s: %w", input.Path, err)
		}
		for i, file := range files {
			file.Stored = !survey.IsEverywhere(i)
		}
		small, _ := source.SplitBySize(files)
		for _, file := range small {
			file.Stored = true
		}
	}
	if err := r.readAll(ctx, files); err != nil {
		return Recording{}, err
	}
	if !slices.ContainsFunc(files, func(file *weirv1.InputFile) bool { return file.Bytes > 0 }) {
		return Recording{}, fmt.Errorf("%s is empty", input.Path)
	}
	return Recording{Files: files, HasHidden: hasHidden}, nil
}

// maxListBytes limits the list of an input, which must fit in a message to the nodes.
const maxListBytes = control.MaxMessageBytes * 3 / 4

func (r Recorder) list(ctx context.Context, input workflow.NeededFile) (files []*weirv1.InputFile, hasHidden bool, err error) {
	if !bucket.IsURL(input.Path) && !filepath.IsAbs(input.Path) {
		return nil, false, fmt.Errorf("%s is neither an absolute path nor the URL of a bucket", input.Path)
	}
	files, hasHidden, err = r.Access.ListInput(ctx, input.Path, input.Whole)
	switch {
	case source.IsNotPublic(err):
		return nil, false, fmt.Errorf("%s: a coordinator reads only files that every user of its machine can read", input.Path)
	case err == nil && proto.Size(&weirv1.InputFiles{Files: files}) > maxListBytes:
		return nil, false, fmt.Errorf("%s has %d files, which are too many for one run; compact them, or select fewer with a glob", input.Path, len(files))
	}
	return files, hasHidden, err
}

// confirm returns an error unless each of the local files is on some node. The error names no file, because the team may
// not see the leader's.
func (r Recorder) confirm(ctx context.Context, files []*weirv1.InputFile) (broker.Survey, error) {
	survey := r.Nodes.Survey(ctx, files)
	for i := range files {
		switch {
		case survey.IsAnywhere(i):
		case !survey.IsComplete():
			return survey, ErrNoNodes
		case !r.SingleUser:
			return survey, errNotOnNodes
		}
	}
	return survey, nil
}
