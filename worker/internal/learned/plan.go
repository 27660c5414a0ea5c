package learned

import (
	"cmp"
	"fmt"
	"path"
	"slices"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/workflow"
)

// Reader reads the files of a job's data, by their indexes. A file that cannot be read with the model's columns has an empty
// sum and no overlap.
type Reader interface {
	// Columns identifies what the hashes cover.
	Columns() string
	// Sum returns the sum of the leading records of a file.
	Sum(file, leading int) (Sum, error)
	// Overlaps reports whether a file has more of the model's training records than chance explains.
	Overlaps(file int) (bool, error)
}

// Data is the training data of a warm start.
type Data struct {
	Files []dataloader.File
	// Partial is dataloader.Dataset.Partial.
	Partial bool
	// IsListed reports whether the base model's history has a file, and IsSettled whether an earlier plan of this job has
	// decided about it.
	IsListed, IsSettled func(dataloader.File) bool
	// Datasets holds the digests of the stored directories that are registered datasets.
	Datasets []string
	// Choice is the setting changed_data.
	Choice string
	// Reader has the columns of the base model. ReaderOf returns one with those of a Partition.Keeper, or nil if that is gone.
	Reader   Reader
	ReaderOf func(keeper string) (Reader, error)
}

// Result is what a warm start must do beyond skipping the files that its base model lists.
type Result struct {
	// Recognized holds the number of leading records to skip, by the index of a file.
	Recognized map[int]int
	// Dropped holds those of the recognized files that belong to a partition that a user has dropped.
	Dropped []int
	// Corrected names the partitions whose records replace learned ones. First is the generation that began to learn the
	// earliest of them.
	Corrected []string
	First     int
	// HasNew is set if files remain that are neither recognized nor corrections.
	HasNew bool
}

// UndecidedError means that the data does not show what has happened to learned records, or that a correction is impossible.
type UndecidedError struct{ Problem, Advice string }

func (e *UndecidedError) Error() string { return e.Problem + "; " + e.Advice }

const (
	adviceTrainOrSkip = "set 'changed_data' to 'skip' to keep what the model has learned and ignore these files, or to 'train' to learn them as new records"
	adviceAny         = "set 'changed_data' to 'replay' if they are a correction, to 'train' to learn them as new records, or to 'skip' to ignore them"
)

// CannotReplay returns the error for a corrected partition whose jobs cannot run again.
func CannotReplay(partition, cause string) error {
	return &UndecidedError{fmt.Sprintf("the records of %s have changed, but its jobs cannot be replayed, because %s", partition, cause), adviceTrainOrSkip}
}

// planner holds the state of Plan.
type planner struct {
	Data
	ledger  *Ledger
	present map[string]bool // the digests of Files
	result  Result
}

// change is a place whose files differ from those in the ledger.
type change struct {
	group
	known Partition
	// fresh holds the files that the model does not list, and gone the learned files that the data no longer has.
	fresh []int
	gone  []File
	// reader can recognize the records of known.
	reader Reader
}

// Plan compares a job's data with the ledger of its base model. It reads only the files that the model does not list, and
// not those of a new day.
func Plan(ledger *Ledger, data Data) (Result, error) {
	p := &planner{Data: data, ledger: ledger, present: make(map[string]bool), result: Result{Recognized: make(map[int]int)}}
	for _, f := range data.Files {
		p.present[DigestOf(f)] = true
	}
	changes, err := p.changes()
	if err == nil {
		changes, err = p.recognize(changes)
	}
	if err != nil {
		return Result{}, err
	}
	for _, c := range changes {
		if err := p.decide(c); err != nil {
			return Result{}, err
		}
	}
	return p.result, nil
}

// changes returns the places that need a decision.
func (p *planner) changes() (changes []change, err error) {
	index, dates := p.ledger.index(), make(map[string]bool)
	for _, known := range p.ledger.Partitions {
		dates[known.Date] = true
	}
	for _, g := range groupFiles(p.Files) {
		c := change{group: g}
		c.fresh = slices.DeleteFunc(slices.Clone(g.files), func(i int) bool { return p.IsListed(p.Files[i]) || p.IsSettled(p.Files[i]) })
		if i, isKnown := index[g.Name]; isKnown {
			c.known = p.ledger.Partitions[i]
			c.gone = p.goneOf(c.known)
		}
		first := p.Files[g.files[0]]
		isNewDay := g.Date != "" && !dates[g.Date] && g.IsDirectory && first.Period == "" && first.Options != nil && len(first.Options.Constants) > 0
		isSettled := slices.ContainsFunc(g.files, func(i int) bool { return p.IsSettled(p.Files[i]) })
		if isNewDay || isSettled {
			p.result.HasNew = p.result.HasNew || len(c.fresh) > 0
		} else if len(c.fresh)+len(c.gone) > 0 {
			if c.known.Keeper != "" {
				if c.reader, err = p.ReaderOf(c.known.Keeper); err != nil {
					return nil, err
				}
			}
			c.reader = cmp.Or(c.reader, p.Reader)
			changes = append(changes, c)
		}
	}
	return changes, nil
}

func (p *planner) goneOf(known Partition) []File {
	return slices.DeleteFunc(slices.Clone(known.Files), func(f File) bool { return f.Records == 0 || p.present[f.Digest] })
}

// unrecognized returns the files that no match has found yet.
func (p *planner) unrecognized(files []int) []int {
	return slices.DeleteFunc(slices.Clone(files), func(i int) bool { return p.result.Recognized[i] > 0 || p.Files[i].Records == 0 })
}

// recognize finds learned records in other files, first within their partition and then across partitions. It returns the
// changes without the gone files that it has found.
func (p *planner) recognize(changes []change) ([]change, error) {
	var remaining []int
	explained := make(map[string]bool)
	for _, c := range changes {
		known := c.gone
		if len(known) == 0 { // A compaction may not have deleted its inputs yet.
			known = c.known.Files
		}
		found, err := p.match(c.reader, p.unrecognized(c.fresh), known)
		if err != nil {
			return nil, err
		}
		explained[c.Name] = found
		remaining = append(remaining, p.unrecognized(c.fresh)...)
	}
	var all, current, justGone []File
	for _, known := range p.ledger.Partitions {
		files := slices.DeleteFunc(slices.Clone(known.Files), func(f File) bool { return f.Records == 0 || f.Columns != p.Reader.Columns() })
		all = append(all, files...)
		if known.Last == p.ledger.Generation && !explained[known.Name] {
			current, justGone = append(current, files...), append(justGone, p.goneOf(known)...)
		}
	}
	isAllFound, err := p.match(p.Reader, remaining, justGone)
	if err != nil {
		return nil, err
	}
	for i := range changes {
		c := &changes[i]
		if err := p.matchRuns(c.fresh, current, all); err != nil {
			return nil, err
		}
		isMoved := isAllFound && c.known.Last == p.ledger.Generation
		isMerged := len(c.fresh) > 0 && len(p.unrecognized(c.fresh)) == 0 && p.countRecords(c.fresh) >= sumOf(c.gone).Records
		if explained[c.Name] || isMoved || isMerged {
			c.gone = nil
		}
	}
	return changes, nil
}

// matchRuns tries matchRun for the files of a place together, and then for each.
func (p *planner) matchRuns(files []int, lists ...[]File) error {
	sets := [][]int{files}
	for i := range files {
		sets = append(sets, files[i:i+1])
	}
	for _, set := range sets {
		for _, known := range lists {
			set = p.unrecognized(set)
			if len(set) == 0 {
				break
			}
			if _, err := p.matchRun(set, known); err != nil {
				return err
			}
		}
	}
	return nil
}

// decide settles a change whose records have not all been recognized. It never unlearns records on a guess.
func (p *planner) decide(c change) error {
	rest := p.unrecognized(c.fresh)
	hasNew := slices.ContainsFunc(c.fresh, func(i int) bool { return p.result.Recognized[i] < p.Files[i].Records })
	if p.Choice == workflow.ChangedTrain {
		p.result.HasNew = p.result.HasNew || hasNew
		return nil
	}
	if c.known.Dropped && c.Date != "" {
		for _, i := range c.fresh {
			p.result.Recognized[i] = p.Files[i].Records
		}
		p.result.Dropped = append(p.result.Dropped, c.fresh...)
		return nil
	}
	overlapping, err := overlappingFiles(c.reader, rest)
	if err != nil {
		return err
	}
	isCorrection := len(c.gone) > 0 && p.isCorrection(c, len(overlapping) > 0)
	isUnclear := len(c.gone) > 0 && len(rest) > 0 && c.Date != "" && p.hasOverwritten(c)
	switch {
	case p.Choice == workflow.ChangedSkip:
		if isCorrection || isUnclear {
			overlapping = rest
		}
		for _, i := range overlapping {
			p.result.Recognized[i] = p.Files[i].Records
		}
		hasNew = slices.ContainsFunc(c.fresh, func(i int) bool { return p.result.Recognized[i] < p.Files[i].Records })
	case isCorrection && c.known.First == 0:
		return CannotReplay(c.Name, "an earlier release has learned it, or it was learned under another name")
	case isCorrection:
		if len(p.result.Corrected) == 0 || c.known.First < p.result.First {
			p.result.First = c.known.First
		}
		p.result.Corrected = append(p.result.Corrected, c.Name)
		return nil
	case isUnclear || (len(c.gone) > 0 && len(overlapping) > 0):
		advice := adviceAny
		if c.known.First == 0 {
			advice = adviceTrainOrSkip
		}
		return &UndecidedError{fmt.Sprintf("%s has other records than the model has learned from it", c.Name), advice}
	case len(overlapping) > 0:
		return &UndecidedError{
			fmt.Sprintf("%s has both new records and some that the model has learned", p.Files[overlapping[0]].Path),
			"pass only the new records, or " + adviceTrainOrSkip,
		}
	}
	p.result.HasNew = p.result.HasNew || hasNew
	return nil
}

func overlappingFiles(reader Reader, files []int) (found []int, err error) {
	for _, i := range files {
		overlaps, err := reader.Overlaps(i)
		if err != nil {
			return nil, err
		}
		if overlaps {
			found = append(found, i)
		}
	}
	return found, nil
}

// isCorrection reports whether the data replaces the gone files of a place, rather than adding to them.
func (p *planner) isCorrection(c change, overlaps bool) bool {
	if len(c.fresh) == 0 { // A moving window may end within its oldest partition.
		return c.Date != "" && slices.ContainsFunc(p.ledger.Partitions, func(other Partition) bool {
			return other.Date != "" && other.Date < c.Date && p.isIntact(other)
		})
	}
	if p.Choice == workflow.ChangedReplay { // A name without a date may be used again every day.
		return overlaps || (c.Date != "" && (p.hasOverwritten(c) || IsCumulative(p.Files, p.IsListed)))
	}
	isReplacedMember := slices.Contains(p.Datasets, c.Archive) && len(c.gone) == len(c.known.Files)
	return (c.Date != "" || isReplacedMember) && (overlaps || IsCumulative(p.Files, p.IsListed) || len(p.result.Recognized) > 0)
}

// hasOverwritten reports whether the fresh files of a change are where a gone file was. Otherwise they may be a further
// delivery for the same day.
func (p *planner) hasOverwritten(c change) bool {
	return slices.ContainsFunc(c.fresh, func(i int) bool {
		location := locationOf(p.Files[i])
		return slices.ContainsFunc(c.gone, func(gone File) bool {
			return gone.Location == location || (c.IsDirectory && !p.Partial && path.Dir(gone.Location) == path.Dir(location))
		})
	})
}

func (p *planner) isIntact(known Partition) bool {
	return slices.ContainsFunc(known.Files, func(f File) bool { return p.present[f.Digest] })
}

// IsCumulative reports whether data reaches back to files that a model lists. It is then a growing directory or a moving
// window, which holds every record of its period, and not just the latest delivery.
func IsCumulative(files []dataloader.File, isListed func(dataloader.File) bool) bool {
	return slices.ContainsFunc(files, isListed)
}
