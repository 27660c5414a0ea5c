package workdir

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/workflow"
)

// mayReadInPlace reports whether a command may get the path of a directory or glob. isUnchanged is set if the files
// recorded for the path are unchanged. A cached command must see exactly the files that its cache key covers. If data
// files have been added, the command gets a copy. If other files are not recorded, such as hidden ones, the
// command is not cached. A command without a cache key may see extra files, and gets a note about them.
func (r *rewriter) mayReadInPlace(ctx context.Context, path string, files []*weirv1.InputFile, isUnchanged bool) bool {
	if len(files) == 0 || (len(files) == 1 && files[0].GetPath() == path) {
		return isUnchanged
	}
	recorded := make(map[string]bool, len(files))
	for _, file := range files {
		recorded[file.GetPath()] = true
	}
	isExpected := func(path string) bool { return recorded[path] || !r.canRead(path) }
	listing, _ := source.ListAll(ctx, path) // The command cannot see unlistable files either.
	added := slices.DeleteFunc(listing.Paths, isExpected)
	isCached := r.spec.GetSoftwareCheck().GetCacheable()
	switch {
	case len(added) > 0 && (isCached || !isUnchanged):
		r.notes = append(r.notes, fmt.Sprintf("%s has %s from after the submission, which this step did not see", path, humanize.Amount(len(added), "file")))
		return false
	case len(added) > 0:
		r.notes = append(r.notes, fmt.Sprintf("%s has %s from after the submission, which this step saw, but built-in and cached steps do not",
			path, humanize.Amount(len(added), "file")))
	case isCached && isUnchanged:
		r.checkRecorded(ctx, path, isExpected)
	}
	return isUnchanged
}

// checkRecorded rules out the cache if the command can read a file below path that the run has not recorded.
func (r *rewriter) checkRecorded(ctx context.Context, path string, isExpected func(string) bool) {
	visible, hidden, err := source.ListWhole(ctx, path)
	if err != nil {
		r.unverified = fmt.Sprintf("%s cannot be listed completely (%v), so changes to it would go unnoticed", path, err)
		return
	}
	for _, file := range slices.Concat(visible, hidden) {
		if !isExpected(file) && filepath.Base(file) != "_SUCCESS" { // A stored run may not have recorded this marker.
			r.unverified = file + " was not recorded at submission, so changes to it would go unnoticed; pass it as a separate input"
			return
		}
	}
}

// stampOf returns the stamp of a file, or zero if there is none.
func stampOf(path string) fileStamp {
	info, err := os.Stat(path)
	if err != nil {
		return fileStamp{}
	}
	return fileStamp{info.Size(), info.ModTime()}
}

// noteChangedInput warns of the first input that has changed since the command started. That also rules out any reuse.
func (w *Dir) noteChangedInput() {
	for _, path := range slices.Sorted(maps.Keys(w.inPlace)) {
		if stampOf(path) != w.inPlace[path] {
			w.Warnings = append(w.Warnings, path+workflow.ChangedInputNote)
			return
		}
	}
}
