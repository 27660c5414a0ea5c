// Package learned records which files and partitions a model has learned, and decides what a warm start does with data that
// has changed since (E8 in job/warmstart/DESIGN.md). It is pure: the caller reads the records. Start with Ledger
// and Plan.
package learned

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
)

const (
	// MaxBytes bounds the size of a stored Ledger. It allows as many files as a model's history does.
	MaxBytes = 1 << 30
	format   = 1
)

// Ledger is stored beside an exported model. It describes the records of all jobs that led to the model.
type Ledger struct {
	Format int `json:"format"`
	// Team owns the records.
	Team string `json:"team,omitempty"`
	// Generation counts the exported models of the chain that have a ledger, up to this one.
	Generation int `json:"generation"`
	// Base is the directory of the exported model that Jobs continued. It is empty if they started from scratch.
	Base string `json:"base,omitempty"`
	Jobs []Job  `json:"jobs"`
	// Partitions are in the order of their first use.
	Partitions []Partition `json:"partitions"`
}

// Job is a training job, with what a replay needs beyond the record of its run.
type Job struct {
	// Training is "<run id>/<step>".
	Training string `json:"training"`
	// Digest identifies the model that the job trained.
	Digest string `json:"digest"`
	// Format is that of the job's dataset.
	Format string `json:"format"`
	Listing
}

// Listing is the input of a job's split.
type Listing struct {
	// Files are in order, and ready to be read.
	Files []dataloader.File `json:"files"`
	// Features is dataloader.Description.Features, so that a replay ignores the columns that its files have gained.
	Features []string `json:"features"`
}

// Partition is a Hive partition, or a file that is in none.
type Partition struct {
	Name string `json:"name"`
	Date string `json:"date,omitempty"`
	// First is the generation that began to learn the partition. It is 0 if a replay cannot replace the records, because an
	// earlier release has learned them, or because they have come under another name or were dropped.
	First int `json:"first,omitempty"`
	// Last is the latest generation whose data had the partition, and Files are its files at that time.
	Last  int    `json:"last"`
	Files []File `json:"files"`
	// Dropped is set if a user has dropped the partition. If it has a date, it stays dropped when it is written again.
	Dropped bool `json:"dropped,omitempty"`
	// Keeper is set if a later model has other columns. It is the directory of the last model that can recognize the records.
	Keeper string `json:"keeper,omitempty"`
}

// File describes the leading records of a file that a model has trained or tested on.
type File struct {
	Digest string `json:"digest"`
	// Location is where the latest job found the file.
	Location string `json:"location"`
	Sum
	// Columns identifies what the hashes of Sum cover.
	Columns string `json:"columns"`
}

// Sum identifies records regardless of their order, their format and their division into files. Equal sums prove that the
// records are equal, and different sums prove nothing about their overlap.
type Sum struct {
	Records int `json:"records"`
	// Total is the sum of the records' hashes, modulo 2⁶⁴.
	Total uint64 `json:"total"`
	// Head is the hash of the first record.
	Head uint64 `json:"head"`
}

// Add adds a record.
func (s *Sum) Add(fingerprint uint64) { *s = s.plus(Sum{1, fingerprint, fingerprint}) }

func (s Sum) plus(next Sum) Sum {
	if s.Records == 0 {
		return next
	}
	return Sum{s.Records + next.Records, s.Total + next.Total, s.Head}
}

func (s Sum) equals(other Sum) bool { return s.Records == other.Records && s.Total == other.Total }

func sumOf(files []File) (sum Sum) {
	for _, f := range files {
		sum = sum.plus(f.Sum)
	}
	return sum
}

// Marshal encodes the ledger.
func (l *Ledger) Marshal() ([]byte, error) {
	l.Format = format
	return json.Marshal(l)
}

// Parse decodes the result of Marshal.
func Parse(content []byte) (*Ledger, error) {
	l := new(Ledger)
	if err := json.Unmarshal(content, l); err != nil {
		return nil, fmt.Errorf("the file is damaged: %w", err)
	}
	if l.Format != format {
		return nil, fmt.Errorf("the file has format %d, but this release supports format %d", l.Format, format)
	}
	return l, nil
}

// Next returns the ledger of a model that continues the exported model in the directory base, before its jobs are added. l
// is that model's ledger, or nil if it has none.
func (l *Ledger) Next(base string) *Ledger {
	if l == nil {
		return &Ledger{Generation: 1, Base: base}
	}
	return &Ledger{Generation: l.Generation + 1, Base: base, Partitions: slices.Clone(l.Partitions)}
}

// Sums returns what the ledger knows of files, by their digests.
func (l *Ledger) Sums() map[string]File {
	sums := make(map[string]File)
	for _, p := range l.Partitions {
		for _, f := range p.Files {
			sums[f.Digest] = f
		}
	}
	return sums
}

// Add records a job. files describes each of job.Files, and isDropped reports whether the job has skipped one for a user.
func (l *Ledger) Add(job Job, files []File, isDropped func(dataloader.File) bool) {
	l.Jobs = append(l.Jobs, job)
	for i, p := range l.Partitions {
		if p.Keeper == "" && p.Files[0].Columns != files[0].Columns {
			l.Partitions[i].Keeper = l.Base
		}
	}
	index := l.index()
	for _, group := range groupFiles(job.Files) {
		p := Partition{Name: group.Name, Date: group.Date, First: l.Generation, Last: l.Generation}
		for _, i := range group.files {
			files[i].Location = locationOf(job.Files[i])
			p.Files = append(p.Files, files[i])
			if job.Files[i].Skip > 0 {
				p.First = 0
			}
		}
		i, isKnown := index[p.Name]
		isKept := func(file int) bool { return !isDropped(job.Files[file]) }
		p.Dropped = (!isKnown || l.Partitions[i].Dropped) && !slices.ContainsFunc(group.files, isKept)
		if !isKnown {
			l.Partitions = append(l.Partitions, p)
			continue
		}
		known := l.Partitions[i]
		// A file name that is used again, such as today.csv, stands for its latest records.
		isReused := p.Date == "" && p.First > 0 && !group.IsDirectory
		if sumOf(known.Files).Records > 0 && !isReused && !known.Dropped {
			p.First = known.First
		}
		l.Partitions[i] = p
	}
}

// index returns the position of each partition, by its name.
func (l *Ledger) index() map[string]int {
	index := make(map[string]int, len(l.Partitions))
	for i, p := range l.Partitions {
		index[p.Name] = i
	}
	return index
}

// WithDropped returns the ledger with the partitions of other whose files are all among the given digests. Plan then
// recognizes their records, and never replays them.
func (l *Ledger) WithDropped(other *Ledger, isDropped func(digest string) bool) *Ledger {
	joined := *l
	joined.Partitions = slices.Clone(l.Partitions)
	index := l.index()
	for _, p := range other.Partitions {
		_, isKnown := index[p.Name]
		if !isKnown && !slices.ContainsFunc(p.Files, func(f File) bool { return !isDropped(f.Digest) }) {
			p.First, p.Last, p.Dropped = 0, l.Generation, true
			joined.Partitions = append(joined.Partitions, p)
		}
	}
	return &joined
}
