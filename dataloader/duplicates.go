package dataloader

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/humanize"
)

// This file finds the files of a table that are copies of others, such as a day that was downloaded twice or is stored with its
// own archive. Their records would count twice, and would be in both the training set and the test set.

const (
	// comparedBytes of a file's content distinguish nearly all different files.
	comparedBytes = 64 << 10
	// comparedFiles are read at once.
	comparedFiles = 8
)

// copyKey returns a value that is equal for a file and its copies.
type copyKey func(ctx context.Context, f File) (string, error)

// dropCopies returns the files without those that have the content and the partition values of an earlier one.
func (p Preparation) dropCopies(ctx context.Context, open Opener, files []File, log *noteLog) ([]File, error) {
	// A Delta Lake log states which files count, and equal IDX images may have different labels.
	isExempt := func(f File) bool { return f.options().Schema != nil || f.Labels != nil }
	if p.DuplicateFiles == KeepDuplicates || !p.edition().Has(edition.DistinctFiles) || slices.ContainsFunc(files, isExempt) {
		return files, nil
	}
	groups := [][]File{files}
	for _, key := range p.copyKeys(open, files) {
		var err error
		if groups, err = regroup(ctx, groups, key); err != nil {
			return nil, err
		}
	}
	isCopy := make(map[string]bool)
	for _, group := range groups {
		for _, f := range group[1:] {
			isCopy[f.Path] = f.Path != group[0].Path // The reader reports a file that is listed twice.
		}
	}
	distinct := slices.DeleteFunc(slices.Clone(files), func(f File) bool { return isCopy[f.Path] })
	if dropped := len(files) - len(distinct); dropped > 0 {
		log.add("skipped %s with the same content as another, such as %s, which equals %s; to read every file, set read: {duplicate_files: keep}",
			humanize.Amount(dropped, "file"), groups[0][1].Path, groups[0][0].Path)
	}
	return distinct, nil
}

// copyKeys returns the keys that together identify a file's records, from the cheapest to the most expensive.
func (p Preparation) copyKeys(open Opener, files []File) []copyKey {
	keys := []copyKey{func(_ context.Context, f File) (string, error) { return partitionValues(f), nil }}
	isPacked := slices.ContainsFunc(files, func(f File) bool {
		_, compression := tabular.CutCompression(baseName(f.Path))
		return compression != "" || hasExtension(f.Path, ".zip")
	})
	if !isPacked && !slices.ContainsFunc(files, func(f File) bool { return f.SHA256 == "" }) {
		return append(keys, func(_ context.Context, f File) (string, error) { return f.SHA256, nil })
	}
	if !isPacked && !slices.ContainsFunc(files, func(f File) bool { return f.Bytes == 0 }) {
		keys = append(keys, func(_ context.Context, f File) (string, error) { return strconv.FormatInt(f.Bytes, 10), nil })
	}
	return append(keys,
		func(ctx context.Context, f File) (string, error) { return p.hashContent(ctx, open, f, comparedBytes) },
		func(ctx context.Context, f File) (string, error) { return p.hashContent(ctx, open, f, math.MaxInt64) },
	)
}

func partitionValues(f File) string { return fmt.Sprintf("%#v", f.options().Constants) }

// regroup divides each group by a key, and returns the groups that still have several files. It keeps their order.
func regroup(ctx context.Context, groups [][]File, key copyKey) (divided [][]File, err error) {
	for _, group := range groups {
		if len(group) < 2 {
			continue
		}
		keys := make([]string, len(group))
		reading, ctx := errgroup.WithContext(ctx)
		reading.SetLimit(comparedFiles)
		for i, f := range group {
			reading.Go(func() (err error) {
				keys[i], err = key(ctx, f)
				return err
			})
		}
		if err := reading.Wait(); err != nil {
			return nil, err
		}
		indexes := make(map[string]int)
		for i, f := range group {
			if _, exists := indexes[keys[i]]; !exists {
				indexes[keys[i]] = len(divided)
				divided = append(divided, nil)
			}
			divided[indexes[keys[i]]] = append(divided[indexes[keys[i]]], f)
		}
	}
	return slices.DeleteFunc(divided, func(group []File) bool { return len(group) < 2 }), nil
}

// hashContent returns the digest of the first bytes of a file's table, after decompression. If the file is empty or is no
// table, it returns its path, and leaves it to the reader.
func (p Preparation) hashContent(ctx context.Context, open Opener, f File, limit int64) (string, error) {
	f, err := p.withFormat(f)
	if err != nil {
		return "", err
	}
	in, err := openInput(ctx, open, f, tabular.Rules{})
	if err != nil {
		return "", err
	}
	defer in.close()
	if _, err := f.format(); err != nil {
		in.options.Format = formatParquet // Any other file of an unknown format is rejected later.
	}
	table, err := in.unpack()
	if errors.As(err, new(*tabular.EmptyFileError)) {
		return f.Path, nil
	} else if err != nil {
		return "", err
	}
	hash := sha256.New()
	if _, err := io.Copy(hash, io.LimitReader(table.reader(), limit)); err != nil {
		return "", fmt.Errorf("%s: %w", table.name, err)
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

// checkTestFiles rejects a test file that is a copy of a training file. All files must have their digests.
func (s *splitter) checkTestFiles(training, test []File) error {
	if s.Read.DuplicateFiles == KeepDuplicates || !s.Edition.Has(edition.DistinctFiles) || isRecordFormat(s.format) || len(test) == 0 {
		return nil
	}
	paths := make(map[string]string, len(training))
	for _, f := range training {
		paths[f.SHA256+partitionValues(f)] = f.Path
	}
	for _, f := range test {
		if original, isCopy := paths[f.SHA256+partitionValues(f)]; isCopy && f.Records > 0 && f.Labels == nil {
			return fmt.Errorf("test: %s has the same content as the training file %s, so the model would be scored on its training records; "+
				"remove one of them, or set read: {duplicate_files: keep}", f.Path, original)
		}
	}
	return nil
}
