package cas

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/wait"
)

// maxListBytes limits the size of an encoded file list, to about ten million files.
const maxListBytes = 1 << 30

// PackFiles stores a list of input files as an object and returns a reference to it. A list of at most InlineBytes is
// returned unchanged instead.
func (s Store) PackFiles(ctx context.Context, files []*weirv1.InputFile) (packedValue []*weirv1.InputFile, list *weirv1.Content, err error) {
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(&weirv1.InputFiles{Files: files})
	if err != nil || len(encoded) <= InlineBytes {
		return files, nil, err
	}
	deps := make([]string, 0, len(files))
	for _, f := range files {
		if f.Stored {
			deps = append(deps, f.Sha256)
		}
	}
	ref, err := s.Put(ctx, encoded, deps...)
	return nil, &weirv1.Content{Digest: ref.Digest, Bytes: uint64(ref.Bytes)}, err
}

// Files returns the input files of a run or task spec, loading the list if PackFiles stored it.
func (s Store) Files(ctx context.Context, owner interface {
	GetFiles() []*weirv1.InputFile
	GetFileList() *weirv1.Content
},
) ([]*weirv1.InputFile, error) {
	if owner.GetFileList() == nil {
		return owner.GetFiles(), nil
	}
	encoded, err := s.Get(ctx, owner.GetFileList().GetDigest(), maxListBytes)
	if err != nil {
		return nil, fmt.Errorf("read the list of input files: %w", err)
	}
	var list weirv1.InputFiles
	if err := proto.Unmarshal(encoded, &list); err != nil {
		return nil, fmt.Errorf("read the list of input files: %w", err)
	}
	return list.GetFiles(), nil
}

// ResolveTask loads and inlines the parts of a task spec that are stored outside the replicated state: large settings and
// a long file list.
func (s Store) ResolveTask(ctx context.Context, spec *weirv1.TaskSpec) error {
	if !spec.GetPacks() {
		return nil
	}
	return retry(ctx, func() error {
		config, err := s.Resolve(ctx, spec.GetConfig())
		if err != nil {
			return fmt.Errorf("read the settings of the step: %w", err)
		}
		files, err := s.Files(ctx, spec)
		if err == nil {
			spec.Config, spec.Files, spec.FileList = config, files, nil
		}
		return err
	})
}

// retryInterval is the delay between attempts in retry.
const retryInterval = time.Second

// IsPermanent reports whether reading an object again would fail with the same error.
func IsPermanent(err error) bool {
	return blob.IsLost(err) || errors.Is(err, blob.ErrTooLarge)
}

// retry calls f until it succeeds, fails permanently or ctx is done. It has no attempt limit, because a full or
// unreachable store may recover.
func retry(ctx context.Context, f func() error) error {
	for {
		err := f()
		if err == nil || ctx.Err() != nil || IsPermanent(err) {
			return err
		}
		if !wait.Sleep(ctx, retryInterval) {
			return errors.Join(context.Cause(ctx), err)
		}
	}
}

// PackOutputs replaces a task's large outputs with references to stored objects, except for the outputs that the
// workflow itself evaluates.
func (s Store) PackOutputs(ctx context.Context, spec *weirv1.TaskSpec, outputs map[string]string) error {
	if !spec.GetPacks() {
		return nil
	}
	for name, value := range outputs {
		if slices.Contains(spec.GetWholeOutputs(), name) {
			continue
		}
		err := retry(ctx, func() error {
			packedValue, err := s.Pack(ctx, value)
			if err == nil {
				outputs[name] = packedValue
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("store output %s: %w", name, err)
		}
	}
	return nil
}

// ResolveRuns inlines the packed values and file lists of runs, in order, for clients that do not support references. A
// reference is left in place if inlining it would grow the total size beyond limit bytes, or if its object no longer
// exists.
func (s Store) ResolveRuns(ctx context.Context, runs []*weirv1.Run, limit int) error {
	budget := limit
	for _, run := range runs {
		budget -= proto.Size(run)
	}
	cache := make(map[string]string) // Settings repeat the outputs that they reference, and runs repeat each other's.
	values := make(resolvedValues)
	inline := func(value *string) error {
		resolved, ok := cache[*value]
		if !ok {
			minBytes, err := referencedBytes(*value)
			if err != nil || minBytes == 0 || minBytes > int64(budget) {
				return err
			}
			resolved, err = s.resolve(ctx, *value, values)
			if errors.Is(err, blob.ErrNotFound) {
				return nil
			}
			if err != nil {
				return err
			}
			cache[*value] = resolved
		}
		if growth := len(resolved) - len(*value); growth <= budget {
			budget -= growth
			*value = resolved
		}
		return nil
	}
	for _, run := range runs {
		if !run.GetPacks() {
			continue
		}
		for _, step := range run.Steps {
			for name, value := range step.Outputs {
				if err := inline(&value); err != nil {
					return err
				}
				step.Outputs[name] = value
			}
			if err := inline(&step.Config); err != nil {
				return err
			}
		}
		for name, value := range run.Outputs {
			if err := inline(&value); err != nil {
				return err
			}
			run.Outputs[name] = value
		}
		if list := run.FileList; list != nil && int(list.Bytes) <= budget {
			files, err := s.Files(ctx, run)
			if err != nil && !errors.Is(err, blob.ErrNotFound) {
				return err
			}
			budget -= int(list.Bytes)
			run.Files = files
		}
	}
	return nil
}

// referencedBytes returns the total size of the values that value references directly.
func referencedBytes(value string) (total int64, err error) {
	if !strings.Contains(value, "$object") {
		return 0, nil
	}
	_, err = replaceIn(value, func(r reference) (any, error) {
		total += r.Bytes
		return nil, nil
	})
	return total, err
}
