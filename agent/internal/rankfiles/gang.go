package rankfiles

import (
	"context"
	"encoding/json"
	"fmt"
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
		o := outputs[name]
		merged.Warnings = append(merged.Warnings, o.plan.warnings(name, first[name])...)
		if len(o.plan.added) == 0 {
			continue
		}
		if merged.Outputs[name], err = o.store(ctx, g.Objects, first[name].Stored.Name); err != nil {
			return Merged{}, err
		}
	}
	return merged, nil
}

// output is an output during the merge.
type output struct {
	plan     *plan
	entries  map[string]cas.Entry // of rank 0
	uploaded map[origin]cas.Entry // of the other ranks
}

func openOutput(ctx context.Context, objects cas.Store, policy Policy, first Part) (_ *output, err error) {
	o := &output{uploaded: make(map[origin]cas.Entry)}
	if first.Stored.Folder {
		if o.entries, err = cas.Entries(ctx, objects, *first.Stored); err != nil {
			return nil, err
		}
	}
	isDir := map[string]bool{".": first.Stored.Folder}
	for name, entry := range o.entries {
		isDir[name] = entry.IsDir()
	}
	o.plan = newPlan(policy, isDir, first.Written)
	return o, nil
}

func (o *output) add(ctx context.Context, objects cas.Store, rank int, part Part) (err error) {
	var entries map[string]cas.Entry
	if part.Stored != nil {
		if entries, err = cas.Entries(ctx, objects, *part.Stored); err != nil {
			return err
		}
	}
	for _, file := range part.Written {
		entry, isUploaded := entries[file.Name]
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
	return cas.PutEntries(ctx, objects, name, o.entries)
}
