package rankfiles

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/wait"
)

const (
	maxReportBytes = 1 << 30 // several million files
	retryInterval  = time.Second
)

// Gang is one round of a command gang, as one of its ranks sees it.
type Gang struct {
	// Objects holds the files, and is limited to the task's scope.
	Objects cas.Store
	// Store holds the reports below Prefix, which belongs to the round and ends in a slash.
	Store      blob.Store
	Prefix     string
	Rank, Size int
	Policy     Policy
	// Reread stores an output again, as this rank sees it now.
	Reread func(ctx context.Context, output string) (cas.File, error)
}

// Merged is the result of a merge.
type Merged struct {
	// Outputs has the directories that have gained files, by output name.
	Outputs  map[string]cas.File
	Warnings []string
}

// Finish publishes the report of this rank. In one rank, it also merges the outputs; the others get an empty result. It
// retries while the store is full or unreachable.
func (g Gang) Finish(ctx context.Context, report Report) (Merged, error) {
	content, err := json.Marshal(report)
	if err != nil {
		return Merged{}, err
	}
	for {
		var merged Merged
		isMerger, err := g.publish(ctx, content)
		if isMerger {
			merged, err = g.merge(ctx)
		}
		if err == nil || cas.IsPermanent(err) || !wait.Sleep(ctx, retryInterval) {
			return merged, err
		}
	}
}

func (g Gang) reportsPrefix() string { return g.Prefix + "reports/" }

// publish stores a report, and reports whether this rank must merge. Each rank lists after it has written, so at least
// the last one finds all reports.
func (g Gang) publish(ctx context.Context, report []byte) (isMerger bool, err error) {
	rank := strconv.Itoa(g.Rank)
	if err := g.Store.Put(ctx, g.reportsPrefix()+rank, report); err != nil {
		return false, err
	}
	reports, err := g.Store.List(ctx, g.reportsPrefix())
	if err != nil || len(reports) < g.Size {
		return false, err
	}
	if _, err := g.Store.Create(ctx, g.Prefix+"merger", []byte(rank)); err != nil {
		return false, err
	}
	merger, err := g.Store.Get(ctx, g.Prefix+"merger", maxReportBytes) // This rank may have won in an earlier attempt.
	return err == nil && string(merger) == rank, err
}

func (g Gang) report(ctx context.Context, rank int) (report Report, err error) {
	content, err := g.Store.Get(ctx, g.reportsPrefix()+strconv.Itoa(rank), maxReportBytes)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(content, &report); err != nil {
		return nil, fmt.Errorf("the report of rank %d: %w: %w", rank, cas.ErrDamaged, err)
	}
	return report, nil
}

// merge reads one report at a time, because each may list many files.
func (g Gang) merge(ctx context.Context) (Merged, error) {
	first, err := g.report(ctx, 0)
	if err != nil {
		return Merged{}, err
	}
	outputs := make(map[string]*output) // those to which other ranks have written
	for rank := 1; rank < g.Size; rank++ {
		report, err := g.report(ctx, rank)
		if err != nil {
			return Merged{}, err
		}
		for name, part := range report {
			if len(part.Written) == 0 || first[name].Stored == nil {
				continue
			}
			if outputs[name] == nil {
				if outputs[name], err = openOutput(ctx, g.Objects, g.Policy, first[name]); err != nil {
					return Merged{}, err
				}
			}
			if err := outputs[name].add(ctx, g.Objects, rank, part); err != nil {
				return Merged{}, err
			}
		}
	}
	merged := Merged{Outputs: make(map[string]cas.File)}
	for _, name := range slices.Sorted(maps.Keys(outputs)) {
		if err := g.complete(ctx, name, outputs[name], first, &merged); err != nil {
			return Merged{}, err
		}
	}
	return merged, nil
}

// complete stores an output to which all ranks have been added.
func (g Gang) complete(ctx context.Context, name string, o *output, first Report, merged *Merged) (err error) {
	original := first[name]
	if g.Policy == Merge && original.IsExternal && original.Stored.Folder && len(o.plan.dropped) > 0 {
		if err := g.reread(ctx, name, o, merged); err != nil {
			return err
		}
	}
	target := name
	if o.file != "" && partName(o.file, 0) == "" && len(o.plan.added) > 0 { // A step that loads a model needs the one file.
		target = name + "_ranks"
		for first[target].Stored != nil {
			target += "_"
		}
	}
	merged.Warnings = append(merged.Warnings, o.plan.warnings(target, original)...)
	if len(o.plan.added) == 0 {
		return nil
	}
	dirName := original.Stored.Name
	if o.file != "" {
		dirName = target
	}
	merged.Outputs[target], err = o.store(ctx, g.Objects, dirName)
	return err
}

// reread completes a directory outside the work directory, which rank 0 may have stored while other ranks were still writing
// to it. The new copy is used if it has all files of the first one, which shows that this rank sees the same directory.
func (g Gang) reread(ctx context.Context, name string, o *output, merged *Merged) error {
	stored, err := g.Reread(ctx, name)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && !stored.Folder) {
		return nil
	}
	if err != nil {
		return err
	}
	entries, err := cas.Entries(ctx, g.Objects, stored)
	if err != nil {
		return err
	}
	for path := range o.entries {
		if _, exists := entries[path]; !exists {
			return nil
		}
	}
	numDropped := len(o.plan.dropped)
	o.plan.dropped = slices.DeleteFunc(o.plan.dropped, func(file origin) bool {
		_, exists := entries[file.name]
		return exists
	})
	if len(o.plan.dropped) < numDropped {
		merged.Outputs[name] = stored
	}
	return nil
}

// output is an output during the merge.
type output struct {
	plan     *plan
	entries  map[string]cas.Entry // of rank 0
	uploaded map[origin]cas.Entry // of the other ranks
	// file is the name of an output that is a single file, which Merge treats as a directory with that file.
	file string
}

func openOutput(ctx context.Context, objects cas.Store, policy Policy, first Part) (_ *output, err error) {
	o := &output{uploaded: make(map[origin]cas.Entry)}
	if first.Stored.Folder {
		if o.entries, err = cas.Entries(ctx, objects, *first.Stored); err != nil {
			return nil, err
		}
	}
	written := first.Written
	if policy == Merge && !first.Stored.Folder && !first.IsExternal {
		o.file = first.Stored.Name
		o.entries = map[string]cas.Entry{o.file: cas.EntryOf(*first.Stored)}
		written = []File{{Name: o.file, Digest: first.Stored.Digest}}
	}
	isDir := map[string]bool{".": first.Stored.Folder || o.file != ""}
	for name, entry := range o.entries {
		isDir[name] = entry.IsDir()
	}
	o.plan = newPlan(policy, isDir, written)
	return o, nil
}

func (o *output) add(ctx context.Context, objects cas.Store, rank int, part Part) (err error) {
	var entries map[string]cas.Entry
	if part.Stored != nil && part.Stored.Folder {
		if entries, err = cas.Entries(ctx, objects, *part.Stored); err != nil {
			return err
		}
	}
	for _, file := range part.Written {
		entry, isUploaded := entries[file.Name]
		if file.Name == "." && o.file != "" && part.Stored != nil {
			file.Name = o.file
			entry, isUploaded = cas.EntryOf(*part.Stored), true
		}
		if isUploaded {
			o.uploaded[origin{rank, file.Name}] = entry
		}
		o.plan.add(rank, file, isUploaded)
	}
	return nil
}

func (o *output) store(ctx context.Context, objects cas.Store, name string) (cas.File, error) {
	for target, from := range o.plan.added {
		o.entries[target] = o.uploaded[from]
	}
	for table, part := range o.plan.firstParts() {
		o.entries[part] = o.entries[table]
		delete(o.entries, table)
	}
	return cas.PutEntries(ctx, objects, name, o.entries)
}
