package cas

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// maxListBytes bounds a list of files: some ten million.
const maxListBytes = 1 << 30

// PackFiles stores a long list of input files and returns its name. A short one stays where it is.
func (s Store) PackFiles(ctx context.Context, files []*weirv1.InputFile) (short []*weirv1.InputFile, list *weirv1.Content, err error) {
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(&weirv1.InputFiles{Files: files})
	if err != nil || len(encoded) <= InlineBytes {
		return files, nil, err
	}
	needs := make([]string, 0, len(files))
	for _, f := range files {
		if f.Stored {
			needs = append(needs, f.Sha256)
		}
	}
	ref, err := s.Put(ctx, encoded, needs...)
	return nil, &weirv1.Content{Digest: ref.Digest, Bytes: uint64(ref.Bytes)}, err
}

// Files returns the input files of a run, or of one of its tasks.
func (s Store) Files(ctx context.Context, of interface {
	GetFiles() []*weirv1.InputFile
	GetFileList() *weirv1.Content
},
) ([]*weirv1.InputFile, error) {
	if of.GetFileList() == nil {
		return of.GetFiles(), nil
	}
	encoded, err := s.Get(ctx, of.GetFileList().GetDigest(), maxListBytes)
	if err != nil {
		return nil, fmt.Errorf("read the list of input files: %w", err)
	}
	var list weirv1.InputFiles
	if err := proto.Unmarshal(encoded, &list); err != nil {
		return nil, fmt.Errorf("read the list of input files: %w", err)
	}
	return list.GetFiles(), nil
}

// CompleteTask puts into the spec of a task what is kept apart from the state: large settings and a long list of files.
func (s Store) CompleteTask(ctx context.Context, spec *weirv1.TaskSpec) error {
	if !spec.GetPacks() {
		return nil
	}
	return insist(ctx, func() error {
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

// pause is the time between two tries.
const pause = time.Second

// insist calls f until it succeeds, as long as a store that is full or away may come back.
func insist(ctx context.Context, f func() error) error {
	for {
		err := f()
		if err == nil || ctx.Err() != nil || errors.Is(err, blob.ErrNotFound) || errors.Is(err, ErrDamaged) || errors.Is(err, blob.ErrTooLarge) {
			return err
		}
		select {
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		case <-time.After(pause):
		}
	}
}

// PackOutputs stores the large ones among the outputs of a task, unless the workflow itself looks at them.
func (s Store) PackOutputs(ctx context.Context, spec *weirv1.TaskSpec, outputs map[string]string) error {
	if !spec.GetPacks() {
		return nil
	}
	whole := make(map[string]bool)
	for _, name := range spec.GetWholeOutputs() {
		whole[name] = true
	}
	for name, value := range outputs {
		if whole[name] {
			continue
		}
		err := insist(ctx, func() error {
			short, err := s.Pack(ctx, value)
			if err == nil {
				outputs[name] = short
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("store output %s: %w", name, err)
		}
	}
	return nil
}

// CompleteRuns puts into runs what is kept apart from them, for programs that do not know of that, those first that come first. What would
// let all of them grow beyond limit stays where it is, and so does what is no longer stored.
func (s Store) CompleteRuns(ctx context.Context, runs []*weirv1.Run, limit int) error {
	room := limit
	for _, run := range runs {
		room -= proto.Size(run)
	}
	known := make(map[string]string) // Settings repeat the outputs that they refer to, and runs those of each other.
	complete := func(value *string) error {
		whole, ok := known[*value]
		if !ok {
			least, err := referredBytes(*value)
			if err != nil || least == 0 || least > int64(room) {
				return err
			}
			whole, err = s.Resolve(ctx, *value)
			if errors.Is(err, blob.ErrNotFound) {
				return nil
			}
			if err != nil {
				return err
			}
			known[*value] = whole
		}
		if grown := len(whole) - len(*value); grown <= room {
			room -= grown
			*value = whole
		}
		return nil
	}
	for _, run := range runs {
		if !run.GetPacks() {
			continue
		}
		for _, step := range run.Steps {
			for name, value := range step.Outputs {
				if err := complete(&value); err != nil {
					return err
				}
				step.Outputs[name] = value
			}
			if err := complete(&step.Config); err != nil {
				return err
			}
		}
		for name, value := range run.Outputs {
			if err := complete(&value); err != nil {
				return err
			}
			run.Outputs[name] = value
		}
		if list := run.FileList; list != nil && int(list.Bytes) <= room {
			files, err := s.Files(ctx, run)
			if err != nil && !errors.Is(err, blob.ErrNotFound) {
				return err
			}
			room -= int(list.Bytes)
			run.Files = files
		}
	}
	return nil
}

// referredBytes returns the length of the values that one refers to directly.
func referredBytes(value string) (total int64, err error) {
	if !strings.Contains(value, "$object") {
		return 0, nil
	}
	_, err = replaceIn(value, func(r reference) (any, error) {
		total += r.Bytes
		return nil, nil
	})
	return total, err
}
