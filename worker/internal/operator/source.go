package operator

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/stream"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/workflow"
)

const (
	// PollInterval is the time between two listings of a stream's source.
	PollInterval = time.Second
	// settleTime is how long a new file must stay unchanged.
	settleTime = 200 * time.Millisecond
	// maxBlankBytes is the size above which a file is assumed to have records.
	maxBlankBytes = 64 << 10
)

// Leader is what a step that follows a source needs from the coordinator.
type Leader interface {
	// SourceFiles returns the paths of a source that stream.ParseSource accepts.
	SourceFiles(ctx context.Context, source string) ([]string, error)
	// SetObstacle reports why the step cannot continue. An empty reason clears it.
	SetObstacle(reason string)
}

// ListSource returns the files that the source of a stream has now, oldest first or in name order.
func (step Step) ListSource(ctx context.Context, name string) (paths []string, err error) {
	roots := []string{name}
	if _, _, ok := stream.ParseSource(name); ok {
		if roots, err = step.Leader.SourceFiles(ctx, name); err != nil {
			return nil, err
		}
	}
	for _, root := range roots {
		found, err := step.files().FindSoFar(ctx, root)
		if err != nil {
			return nil, err
		}
		dataloader.SortNames(found)
		paths = append(paths, found...)
	}
	return paths, nil
}

// StampOf returns the stamp of a file of a source. Its size is -1 if the file cannot be opened.
func (step Step) StampOf(ctx context.Context, path string) stream.Stamp {
	in, err := step.live().Open(ctx, path)
	if err != nil {
		return stream.Stamp{Bytes: -1}
	}
	defer in.Close() // read only
	stamp := stream.Stamp{Bytes: in.Size()}
	if file, ok := in.(interface{ ModTime() time.Time }); ok && !file.ModTime().IsZero() {
		stamp.Modified = file.ModTime().UnixNano()
	}
	return stamp
}

// DigestOf returns the SHA-256 of a file of a source.
func (step Step) DigestOf(ctx context.Context, path string) (string, error) {
	in, err := step.live().Open(ctx, path)
	if err != nil {
		return "", err
	}
	defer in.Close() // read only
	hash := sha256.New()
	_, err = io.Copy(hash, in)
	return hex.EncodeToString(hash.Sum(nil)), err
}

// isBlank reports whether a file is empty, or is a CSV or TSV file of one line.
func (step Step) isBlank(ctx context.Context, path string) bool {
	in, err := step.live().Open(ctx, path)
	if err != nil {
		return false
	}
	defer in.Close() // read only
	if in.Size() > maxBlankBytes {
		return false
	}
	content, err := io.ReadAll(io.LimitReader(in, maxBlankBytes))
	content = bytes.TrimSpace(content)
	name, _, _ := strings.Cut(path, "?") // A URL may have parameters.
	hasHeader := strings.HasSuffix(name, ".csv") || strings.HasSuffix(name, ".tsv")
	return err == nil && (len(content) == 0 || hasHeader && !bytes.ContainsAny(content, "\r\n"))
}

// live returns an opener of files as they are now, and not as they were submitted.
func (step Step) live() *source.Files { return step.files().Live() }

// Settled returns the leading paths whose files are not changing.
func (step Step) Settled(ctx context.Context, paths []string) []string {
	if len(paths) == 0 {
		return nil
	}
	stamps := make([]stream.Stamp, len(paths))
	for i, path := range paths {
		stamps[i] = step.StampOf(ctx, path)
	}
	wait.Sleep(ctx, settleTime)
	for i, path := range paths {
		if step.StampOf(ctx, path) != stamps[i] {
			return paths[:i]
		}
	}
	return paths
}

// StoreSegment copies a file to the blob store, so that a stream can be replayed whatever happens to its source. It
// returns the copy, with the options for reading it. A file that is at fault yields a segment with a problem; an error
// is temporary.
func (step Step) StoreSegment(ctx context.Context, path string, p dataloader.Preparation) (*weirv1.Segment, dataloader.File, error) {
	segment := &weirv1.Segment{Name: path}
	in, err := step.live().Open(ctx, path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		segment.Problem = err.Error()
		return segment, dataloader.File{}, nil
	} else if err != nil {
		return nil, dataloader.File{}, err
	}
	defer in.Close() // read only
	if stored, ok := source.StoredFile(path); ok {
		segment.Digest, segment.Bytes = stored.Digest, uint64(in.Size())
	} else {
		writer := cas.New(step.Store).Writer(ctx)
		_, err := io.Copy(writer, in)
		ref, closeErr := writer.Close()
		if err := errors.Join(err, closeErr); err != nil {
			return nil, dataloader.File{}, fmt.Errorf("copy %s: %w", path, err)
		}
		segment.Digest, segment.Bytes = ref.Digest, uint64(ref.Bytes)
	}
	file, _ := stream.FileOf(segment) // It has no options yet.
	err = step.ReadSegment(ctx, segment, func(open dataloader.Opener) error {
		files, _, err := p.Prepare(ctx, open, []dataloader.File{file})
		if err == nil {
			file = files[0]
		}
		return err
	})
	return segment, file, err
}

// ReadSegment calls read, and records its error as the segment's problem. If the blob store has failed instead, it
// returns that error, because a segment that is marked as broken is never read again.
func (step Step) ReadSegment(ctx context.Context, segment *weirv1.Segment, read func(dataloader.Opener) error) error {
	if read(step.files().Open) == nil {
		return nil
	}
	if err := cas.New(step.Store).Verify(ctx, segment.Digest); err != nil {
		return err
	}
	if err := read(step.files().Open); err != nil { // The store may have recovered in the meantime.
		segment.Problem = fmt.Sprintf("%.500s", err)
	}
	return context.Cause(ctx)
}

// runFollow is the split of a stream. It waits for the source's first readable file, and derives the schema from it.
func runFollow(ctx context.Context, step Step, config workflow.SplitConfig) (map[string]any, error) {
	description := &dataloader.Stream{Source: config.Data, Window: config.Window, Read: config.Read}
	config.Follow, config.GroupSplit = false, ""
	if config.Group != "" {
		config.GroupSplit = "none"
	}
	for {
		paths, err := step.ListSource(ctx, description.Source)
		var candidates []string
		for _, path := range paths {
			if len(candidates) < stream.MaxAppend && !step.isBlank(ctx, path) {
				candidates = append(candidates, path)
			}
		}
		if paths = step.Settled(ctx, candidates); len(paths) > 0 {
			step.Leader.SetObstacle("")
			return splitFirst(ctx, step, config, description, paths)
		}
		if err == nil {
			err = fmt.Errorf("waiting for the first file with records in %s", description.Source)
		}
		if step.Leader.SetObstacle(err.Error()); !wait.Sleep(ctx, PollInterval) {
			return nil, context.Cause(ctx)
		}
	}
}

// splitFirst splits the first of the files that is not broken. If all are, it returns the error of the first, because
// the settings are then probably wrong.
func splitFirst(ctx context.Context, step Step, config workflow.SplitConfig, description *dataloader.Stream, paths []string) (map[string]any, error) {
	var first error
	for _, path := range paths {
		segment, file, err := step.StoreSegment(ctx, path, dataloader.Preparation{ReadOptions: config.Read, Header: config.Header, Verbatim: config.Text})
		if err != nil {
			return nil, err
		}
		var outputs map[string]any
		if config.Data, err = file.Path, Permanent(errors.New(segment.Problem)); segment.Problem == "" {
			outputs, err = runSplit(ctx, step, config)
		}
		if err == nil {
			train := outputs["train"].(dataloader.Dataset)
			train.Stream = description
			outputs["train"] = train
			return outputs, nil
		}
		if !IsPermanent(err) {
			return nil, err
		}
		if first == nil {
			first = err
		}
	}
	return nil, first
}
