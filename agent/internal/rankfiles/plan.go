// Package rankfiles merges the files that the ranks of a gang have written into the outputs of rank 0 (GA8).
//
// Each rank that succeeds uploads its part and publishes a Report. The rank that finds all reports merges the parts, so
// no rank waits for another. The result depends only on the reports. Start with Gang.Finish.
package rankfiles

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/humanize"
)

// Policy is the setting rank_files. With any other value than the constants, files are dropped with a warning.
type Policy string

// Values of Policy.
const (
	// Merge is the default, and no value of the setting. Unlike Keep, it merges an output that is a single file, treats
	// tables of one path as parts, and does not bring back a checkpoint that rank 0 has deleted.
	Merge Policy = "merge"
	Keep  Policy = "keep"
	Drop  Policy = "drop"
)

var (
	// shardName matches the files of torch.distributed.checkpoint, of its writer for safetensors, of DeepSpeed, and of
	// Accelerate's local FSDP state.
	shardName = regexp.MustCompile(`^(__\d+_\d+\.distcp|(__\d+)?\.metadata|shard-\d+-model-\d+-of-\d+\.safetensors|` +
		`.+[_-](model|optim)_states\.pt|pytorch_model_fsdp(_\d+)?_rank\d+\.bin)$`)
	// randomStateName matches the random state of a rank in a checkpoint of Trainer or Accelerate.
	randomStateName = regexp.MustCompile(`^(rng_state_\d+\.pth|random_states_\d+\.pkl)$`)
	// tableExtension matches the formats whose files can be the parts of one table.
	tableExtension = regexp.MustCompile(`(?i)\.(csv|tsv|jsonl|ndjson|libsvm|svm|tfrecords?|parquet)(\.gz|\.zst)?$`)
)

// Uploads reports whether a rank other than 0 uploads the file at a slash-separated path.
func (p Policy) Uploads(name string) bool {
	return p.keepsAll() || isShard(name) || isRandomState(name)
}

func (p Policy) keepsAll() bool { return p == Merge || p == Keep }

func isShard(name string) bool { return shardName.MatchString(path.Base(name)) }

// partName returns the path of a rank's part of a table, such as scores.rank-1.csv, or "" if the file is no table.
func partName(name string, rank int) string {
	extension := tableExtension.FindString(name)
	if extension == "" {
		return ""
	}
	return fmt.Sprintf("%s.rank-%d%s", strings.TrimSuffix(name, extension), rank, extension)
}

// partsPattern returns the glob that matches all parts of a table.
func partsPattern(name string) string {
	extension := tableExtension.FindString(name)
	return strings.TrimSuffix(name, extension) + ".rank-*" + extension
}

func isRandomState(name string) bool { return randomStateName.MatchString(path.Base(name)) }

// Report has one rank's parts by output name. Agents of different releases exchange it as JSON.
type Report map[string]Part

// Part is what one rank has written to one output.
type Part struct {
	// Stored is the whole output for rank 0. For other ranks, it has the uploaded files, or is nil.
	Stored *cas.File `json:"stored,omitempty"`
	// Written lists the files that the rank has created or changed.
	Written []File `json:"written,omitempty"`
	// IsExternal is set if the output is outside the work directory, where ranks may see each other's files.
	IsExternal bool `json:"external,omitempty"`
}

// File is a file that a rank has written.
type File struct {
	// Name is the slash-separated path within the output, or "." if the output is this file.
	Name string `json:"name"`
	// Digest is empty if the file was not read. It is then compared by name only.
	Digest string `json:"sha256,omitempty"`
}

// origin identifies a file of a rank.
type origin struct {
	rank int
	name string
}

// plan decides which files an output gains. Ranks are added in order, so the lowest one wins a conflict.
type plan struct {
	policy  Policy
	isDir   map[string]bool   // has every path of the output
	digests map[string]string // of the output's files that a rank has written; the others came with the code
	added   map[string]origin // by path in the output
	// dropped are the files that the output lacks, except orphans: shards in a directory that rank 0 lacks.
	dropped, orphans []origin
	// renamed are the files that Merge has stored below rank-N, and firstRenamed is the first such path.
	renamed      []origin
	firstRenamed string
	// isSplit has the paths of the tables for which several ranks have written different parts.
	isSplit map[string]bool
}

// newPlan starts with the output of rank 0. It takes ownership of isDir.
func newPlan(policy Policy, isDir map[string]bool, written []File) *plan {
	p := &plan{policy: policy, isDir: isDir, digests: make(map[string]string), added: make(map[string]origin), isSplit: make(map[string]bool)}
	for _, file := range written {
		p.digests[file.Name] = file.Digest
	}
	return p
}

func (p *plan) add(rank int, file File, isUploaded bool) {
	from := origin{rank, file.Name}
	_, exists := p.isDir[file.Name]
	if exists && (file.Digest == "" || file.Digest == p.digests[file.Name]) {
		return
	}
	aside := path.Join(fmt.Sprint("rank-", rank), file.Name)
	part := partName(file.Name, rank)
	// Frameworks delete old checkpoints only on rank 0.
	isOrphan := p.policy != Keep && !p.isDir[path.Dir(file.Name)] && (isShard(file.Name) || isRandomState(file.Name))
	switch {
	case !isUploaded:
		p.dropped = append(p.dropped, from)
	case isOrphan && isRandomState(file.Name):
	case isOrphan && p.policy != Merge:
		p.orphans = append(p.orphans, from)
	case !isOrphan && p.isFree(file.Name):
		p.place(file.Name, from, file.Digest)
	case p.policy == Merge && part != "" && p.isFree(part):
		p.place(part, from, file.Digest)
		p.isSplit[file.Name] = true
	case p.policy.keepsAll() && p.isFree(aside):
		p.place(aside, from, file.Digest)
	default:
		p.dropped = append(p.dropped, from)
	}
}

// isFree reports whether a file can be placed at a path. It may replace a file that came with the code.
func (p *plan) isFree(name string) bool {
	if _, isWritten := p.digests[name]; isWritten || p.isDir[name] {
		return false
	}
	for dir := range parents(name) {
		if isDir, exists := p.isDir[dir]; exists && !isDir {
			return false
		}
	}
	return true
}

func (p *plan) place(name string, from origin, digest string) {
	if p.policy == Merge && name != from.name && name != partName(from.name, from.rank) {
		p.renamed = append(p.renamed, from)
		p.firstRenamed = cmp.Or(p.firstRenamed, name)
	}
	p.added[name] = from
	p.digests[name] = digest
	p.isDir[name] = false
	for dir := range parents(name) {
		p.isDir[dir] = true
	}
}

// firstParts returns the new path of the first part of each split table. Under the table's own path, a later step would take
// that part for the whole table. Call it after all ranks have been added.
func (p *plan) firstParts() map[string]string {
	paths := make(map[string]string)
	for name := range p.isSplit {
		_, isWritten := p.digests[name]
		if part := partName(name, p.added[name].rank); isWritten && p.isFree(part) {
			paths[name] = part
		}
	}
	return paths
}

// parents yields the directories above a path, up to the root.
func parents(name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for dir := name; dir != path.Dir(dir); dir = path.Dir(dir) {
			if !yield(path.Dir(dir)) {
				return
			}
		}
	}
}

// warnings describes the files that an output lacks or has under another path. first is the part of rank 0.
func (p *plan) warnings(output string, first Part) (warnings []string) {
	if p.policy == Drop {
		return nil
	}
	const keep = "set 'rank_files: keep' to keep such files, or 'rank_files: drop' to drop them silently"
	if tables := slices.Sorted(maps.Keys(p.firstParts())); len(tables) > 0 {
		warnings = append(warnings, fmt.Sprintf("output %s has no file %s, because the ranks have written different parts of it; read all of %s, "+
			"or set 'rank_files: drop' to keep only the file of rank 0",
			output, humanize.Truncate(tables[0], maxNameBytes), humanize.Truncate(partsPattern(tables[0]), maxNameBytes)))
	}
	if len(p.renamed) > 0 { // Only the script's author knows whether they are parts or copies.
		warnings = append(warnings, fmt.Sprintf("output %s has %s under another path, such as %s, because rank 0 has other content or no such checkpoint; "+
			"give each rank's file its own name, or set 'rank_files: drop' if they are only copies",
			output, describe(p.renamed), humanize.Truncate(p.firstRenamed, maxNameBytes)))
	}
	if len(p.orphans) > 0 {
		warnings = append(warnings, fmt.Sprintf("output %s lacks %s, because rank 0 has deleted or renamed that checkpoint; %s",
			output, describe(p.orphans), keep))
	}
	if len(p.dropped) == 0 {
		return warnings
	}
	fix := keep
	switch {
	case first.IsExternal:
		fix = "only outputs in the work directory are merged, so use a relative path"
	case !first.Stored.Folder:
		fix = "write it on rank 0 only, or output its directory and set 'rank_files: keep'"
	case p.policy.keepsAll():
		fix = "write readable, regular files with distinct names"
	}
	return append(warnings, fmt.Sprintf("output %s lacks %s; %s", output, describe(p.dropped), fix))
}

const maxNameBytes = 200

// describe names the first few files, and counts the others.
func describe(files []origin) string {
	const maxListed = 3
	var names []string
	for _, file := range files[:min(len(files), maxListed)] {
		name := humanize.Truncate(file.name, maxNameBytes)
		if name == "." {
			name = "the differing file"
		}
		names = append(names, fmt.Sprintf("%s of rank %d", name, file.rank))
	}
	if len(files) > maxListed {
		names = append(names, humanize.Amount(len(files)-maxListed, "more file"))
	}
	return humanize.List(names, "and")
}
