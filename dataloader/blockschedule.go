package dataloader

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/internal/wait/readahead"
)

// attachBlocks returns the files of a split with their cache, if they are large enough (D22). It then determines the features
// from the first file that has a header.
func (s *splitter) attachBlocks(ctx context.Context, open Opener, files []File) ([]File, error) {
	s.canUseBlocks = len(s.raw) == 0 && !isRecordFormat(s.format)
	var bytes int64
	for _, f := range files {
		bytes += f.Bytes
	}
	if !s.canUseBlocks || s.Blocks == nil || bytes < s.Blocks.MinBytes {
		return files, nil
	}
	for i := 0; i < len(files) && s.decoding == nil; i++ {
		if err := s.bindHeader(ctx, open, files[i]); err != nil {
			return nil, err
		}
	}
	if s.decoding == nil {
		return files, nil
	}
	d, err := s.decoding.parse(s.Edition)
	if err != nil {
		return nil, err
	}
	s.usesBlocks = true
	return s.Blocks.attach(files, s.rules(), d), nil
}

func (s *splitter) bindHeader(ctx context.Context, open Opener, f File) error {
	in, err := openInput(ctx, open, f, s.rules())
	if err != nil {
		return err
	}
	defer in.close()
	r, err := in.newReader()
	if r == nil {
		return err
	}
	return s.bindLayout(r.Columns())
}

// Identified returns d with the sizes and digests that its files lack, if they are large enough for d.Blocks. Blocks are named
// by those digests, which a run does not record for the outputs of steps or the files of a registered dataset.
func (d Description) Identified(ctx context.Context, open Opener) (Description, error) {
	all := slices.Concat(d.Files, d.Test)
	if d.Blocks == nil || len(d.Text) > 0 || slices.ContainsFunc(all, File.IsRecord) {
		return d, nil
	}
	var bytes int64
	for _, f := range all {
		if f.SHA256 == "" {
			in, err := open(ctx, f.Path)
			if err != nil {
				return d, err
			}
			f.Bytes = in.Size()
			_ = in.Close() // read only
		}
		bytes += f.Bytes
	}
	if bytes < d.Blocks.MinBytes {
		return d, nil
	}
	all, err := d.withDigests(ctx, open, all)
	d.Files, d.Test = all[:len(d.Files):len(d.Files)], all[len(d.Files):]
	return d, err
}

// withDigests returns the files with their digests. It reads those that have none.
func (d Description) withDigests(ctx context.Context, open Opener, files []File) ([]File, error) {
	all := slices.Clone(files)
	hashing, ctx := errgroup.WithContext(ctx)
	hashing.SetLimit(1)
	if d.Blocks != nil {
		hashing.SetLimit(max(d.Blocks.Threads, 1))
	}
	for i, f := range all {
		if f.SHA256 != "" {
			continue
		}
		hashing.Go(func() error {
			in, err := openInput(ctx, open, f, d.rules())
			if err != nil {
				return err
			}
			defer in.close()
			all[i], err = in.verify(f)
			return err
		})
	}
	return all, hashing.Wait()
}

// Backlog is the part of a split's files that has no blocks yet. Several workers can decode it side by side (D22).
type Backlog struct {
	open  Opener
	files []File // all files of the split
	isNew []bool
}

// FindBacklog returns the files that Divide would have to decode. They are none if it would not use d.Blocks.
func FindBacklog(ctx context.Context, open Opener, d Description) (_ *Backlog, err error) {
	if d.Categories, err = d.resolveCategories(ctx, open); err != nil {
		return nil, err
	}
	s, err := openSplitter(ctx, open, d, false)
	if err != nil {
		return nil, err
	}
	b := &Backlog{open: open, files: s.files, isNew: make([]bool, len(s.files))}
	return b, readahead.Each(ctx, len(b.files), readahead.AtMost(0), func(ctx context.Context, i int) error {
		if f := b.files[i]; f.cached != nil {
			exists, _ := d.Blocks.Store.Touch(ctx, f.cached.decodings[0].dir+indexObject) // The decoder meets the error again.
			b.isNew[i] = !exists
		}
		return nil
	})
}

// Size returns the number of files and of their bytes.
func (b *Backlog) Size() (files int, bytes int64) {
	for i, f := range b.files {
		if b.isNew[i] {
			files, bytes = files+1, bytes+f.Bytes
		}
	}
	return files, bytes
}

// DecodeShare decodes the files of one of several workers. The shares have similar sizes, and depend only on the list of all
// files, because the workers find their backlogs at different times. Errors are left to Divide, which meets them again.
func (b *Backlog) DecodeShare(ctx context.Context, worker, workers int) {
	bySize := slices.SortedStableFunc(slices.Values(b.files), func(x, y File) int { return cmp.Compare(y.Bytes, x.Bytes) })
	loads := make([]int64, workers)
	var share []File
	for _, f := range bySize {
		lightest := slices.Index(loads, slices.Min(loads))
		loads[lightest] += f.Bytes
		if lightest == worker {
			share = append(share, f)
		}
	}
	if decode := decodeFiles(b.open, share); decode != nil {
		decode(ctx)
	}
}

// decodeFiles is forEachCached for the decoding of a split.
func decodeFiles(open Opener, files []File) func(context.Context) {
	return forEachCached(files, func(ctx context.Context, cached *cachedFile) {
		_, _ = cached.decodings[0].open(ctx, open, true) // See forEachCached.
	})
}

// forEachCached returns a function that calls prepare for each cached file that has records to read, several files at a time.
// It returns nil if there is none. Errors are left to the reader of the files, which meets them again.
func forEachCached(files []File, prepare func(context.Context, *cachedFile)) func(context.Context) {
	files = slices.DeleteFunc(slices.Clone(files), func(f File) bool { return f.cached == nil || f.isSkipped() })
	if len(files) == 0 {
		return nil
	}
	return func(ctx context.Context) {
		var next atomic.Int64
		var running sync.WaitGroup
		// While some files wait for the store, the others keep the threads busy.
		atOnce := min(2*cap(files[0].cached.decodings[0].cache.threads), len(files))
		running.Go(func() { _ = loadIndexes(ctx, files[atOnce:]) })
		for range atOnce {
			running.Go(func() {
				for i := int(next.Add(1)) - 1; i < len(files) && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
					prepare(ctx, files[i].cached)
				}
			})
		}
		running.Wait()
	}
}

// loadIndexes reads the indexes that the store has of some cached files, dozens at a time.
func loadIndexes(ctx context.Context, files []File) error {
	return readahead.Each(ctx, len(files), readahead.AtMost(0), func(ctx context.Context, i int) error {
		_, err := files[i].cached.decodings[0].open(ctx, nil, false)
		return err
	})
}

// inBackground starts work, which may be nil. stop cancels it, and waits for it.
func inBackground(ctx context.Context, work func(context.Context)) (stop func()) {
	if work == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { work(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}
