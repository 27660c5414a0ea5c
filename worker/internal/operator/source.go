package operator

import (
	"bytes"
	"cmp"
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
	"github.com/weir-ml/weir/dataloader/stream"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/wait"
	"github.com/weir-ml/weir/workflow"
)

const (
	// PollInterval is the time between two listings of a stream's source.
	PollInterval = time.Second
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

// Pager is a Leader that can also return the files of a source from a cursor.
type Pager interface {
	NextSourceFiles(ctx context.Context, source, cursor string) (*weirv1.SourceFiles, error)
}

// Listing holds files of a stream's source.
type Listing struct {
	Paths []string
	// IsComplete is set for a directory or a bucket, whose listing has all files in any order. The listing of a dataset or a
	// deployment has the next files, oldest first, and Cursor selects the files that follow.
	IsComplete bool
	Cursor     string
	HasMore    bool
}

// List lists the source of a stream. cursor is the Cursor of the previous listing, or empty.
func List(ctx context.Context, step Step, name, cursor string) (_ Listing, err error) {
	if _, _, ok := stream.ParseSource(name); !ok {
		paths, err := step.files().FindSoFar(ctx, name)
		return Listing{Paths: paths, IsComplete: true}, err
	}
	roots := new(weirv1.SourceFiles)
	if pager, ok := step.Leader.(Pager); ok {
		roots, err = pager.NextSourceFiles(ctx, name, cursor)
	} else {
		roots.Paths, err = step.Leader.SourceFiles(ctx, name)
	}
	if err != nil {
		return Listing{}, err
	}
	listing := Listing{Cursor: roots.Cursor, HasMore: roots.HasMore}
	for _, root := range roots.Paths {
		found, err := step.files().FindSoFar(ctx, root)
		if err != nil {
			return Listing{}, err
		}
		dataloader.SortNames(found)
		listing.Paths = append(listing.Paths, found...)
	}
	return listing, nil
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
func (step Step) isBlank(ctx context.Context, path, format string) bool {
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
	if _, err := dataloader.FormatOf(path); err != nil {
		name += "." + format
	}
	hasHeader := strings.HasSuffix(name, ".csv") || strings.HasSuffix(name, ".tsv")
	return err == nil && (len(content) == 0 || (hasHeader && !bytes.ContainsAny(content, "\r\n")))
}

// live returns an opener of files as they are now, and not as they were submitted.
func (step Step) live() *source.Files { return step.files().Live() }

// unreadable returns why the name of a file keeps a stream from reading it, or "". format is dataloader.Stream.Format.
func unreadable(path, format string) string {
	_, err := dataloader.FormatOf(path)
	switch {
	case stream.IsTemporary(path):
		return path + ": the name marks the file as incomplete; rename it, or remove it"
	case err != nil && format == "":
		return fmt.Sprintf("%s: the name indicates no supported format; rename the file, or set 'format' in the split", path)
	}
	return ""
}

// StoreSegment copies a file to the blob store, so that a stream can be replayed whatever happens to its source. It
// returns the copy, with the options for reading it. If the file itself is faulty, the segment records the problem. A
// returned error is temporary.
func StoreSegment(ctx context.Context, step Step, path, format string, p dataloader.Preparation) (*weirv1.Segment, dataloader.File, error) {
	segment := &weirv1.Segment{Name: path}
	in, err := step.live().Open(ctx, path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		segment.Problem = err.Error()
		return segment, dataloader.File{}, nil
	} else if err != nil {
		return nil, dataloader.File{}, err
	}
	defer in.Close() // read only
	segment.Problem = unreadable(path, format)
	if segment.Problem != "" {
		segment.Bytes = uint64(in.Size())
		return segment, dataloader.File{}, nil
	}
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
	if _, err := dataloader.FormatOf(path); err != nil {
		segment.Format = format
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
	description := &dataloader.Stream{Source: config.Data, Window: config.Window, Read: config.Read, Format: cmp.Or(config.Read.Format, config.Format)}
	config.Follow, config.GroupSplit = false, ""
	if config.Group != "" {
		config.GroupSplit = "none"
	}
	for {
		paths, err := step.firstFiles(ctx, description)
		if len(paths) > 0 || source.IsRefusal(err) {
			step.Leader.SetObstacle("")
			if err != nil {
				return nil, Permanent(fmt.Errorf("data: %w", err))
			}
			return splitFirst(ctx, step, config, description, paths)
		}
		step.Leader.SetObstacle(err.Error())
		if !wait.Sleep(ctx, PollInterval) {
			return nil, context.Cause(ctx)
		}
	}
}

// firstFiles returns the first files of a stream that have records and are not changing. If there are none, the error
// gives the reason.
func (step Step) firstFiles(ctx context.Context, s *dataloader.Stream) ([]string, error) {
	listing, err := List(ctx, step, s.Source, "")
	if err != nil {
		return nil, err
	}
	if listing.IsComplete {
		dataloader.SortNames(listing.Paths)
	}
	var candidates, settled []string
	var problem string
	for _, path := range listing.Paths {
		if reason := unreadable(path, s.Format); reason != "" {
			problem = " (" + reason + ")"
		} else if len(candidates) < stream.MaxAppend && !step.isBlank(ctx, path, s.Format) {
			candidates = append(candidates, path)
		}
	}
	for i, isChanging := range step.changing(ctx, candidates) {
		if !isChanging {
			settled = append(settled, candidates[i])
		}
	}
	if len(settled) == 0 {
		return nil, fmt.Errorf("waiting for the first file with records in %s%s", s.Source, problem)
	}
	return settled, nil
}

// changing reports which of the files change while it watches them.
func (step Step) changing(ctx context.Context, paths []string) []bool {
	stamps := make([]stream.Stamp, len(paths))
	isChanging := make([]bool, len(paths))
	for i, path := range paths {
		stamps[i] = step.StampOf(ctx, path)
	}
	wait.Sleep(ctx, stream.SettleTime)
	for i, path := range paths {
		isChanging[i] = step.StampOf(ctx, path) != stamps[i]
	}
	return isChanging
}

// splitFirst splits the first file that is not broken. If all files are broken, it returns the first file's error,
// because the settings are then probably wrong.
func splitFirst(ctx context.Context, step Step, config workflow.SplitConfig, description *dataloader.Stream, paths []string) (map[string]any, error) {
	var first error
	for _, path := range paths {
		segment, file, err := StoreSegment(ctx, step, path, description.Format, splitPreparation(step, config))
		if err != nil {
			return nil, err
		}
		var outputs map[string]any
		config.Data, err = file.Path, Permanent(errors.New(segment.Problem))
		if segment.Problem == "" {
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
