package learned

import (
	"fmt"
	"slices"

	"github.com/weir-ml/weir/dataloader"
)

// Replay selects the files on which earlier jobs run again.
type Replay struct {
	// Today is the data of the job that has asked for the replay.
	Today dataloader.Dataset
	// Corrected names the partitions for which the jobs get the files of Today.
	Corrected []string
	// Exists reports whether a recorded file that Today lacks can still be read.
	Exists func(dataloader.File) bool
}

// Jobs returns the jobs of consecutive generations, each with its recorded files and the corrections. It omits a job that
// only added late records to a corrected partition, because the partition's first job now has them.
func (r Replay) Jobs(generations []*Ledger) (jobs []Job, err error) {
	today := newListing(r.Today.Files)
	replaced := make(map[string]bool)
	for _, ledger := range generations {
		for _, job := range ledger.Jobs {
			var files []dataloader.File
			learns := false
			for _, g := range groupFiles(job.Files) {
				recorded := pick(job.Files, g.files)
				isCorrected := slices.Contains(r.Corrected, g.Name)
				isLearned := slices.ContainsFunc(recorded, func(f dataloader.File) bool { return f.Skip < f.Records })
				current, isFound := r.locate(job, recorded, today)
				switch {
				case isCorrected || (!isFound && g.Date != "" && today.byPlace[g.Name] != nil): // The latter was compacted.
					current = withConstants(today.byPlace[g.Name], recorded[0])
				case !isFound && isLearned:
					return nil, &UndecidedError{fmt.Sprintf("%s, which a later job has learned, no longer exists", g.Name), adviceTrainOrSkip}
				}
				learns = learns || (isLearned && !replaced[g.Name])
				replaced[g.Name] = replaced[g.Name] || (isCorrected && isLearned)
				files = append(files, current...)
			}
			if learns {
				job.Files = unsplit(files)
				jobs = append(jobs, job)
			}
		}
	}
	return jobs, nil
}

// listing indexes files.
type listing struct {
	byDigest map[string]dataloader.File
	byPlace  map[string][]dataloader.File
}

func newListing(files []dataloader.File) listing {
	l := listing{byDigest: make(map[string]dataloader.File), byPlace: make(map[string][]dataloader.File)}
	for _, g := range groupFiles(files) {
		l.byPlace[g.Name] = pick(files, g.files)
	}
	for _, f := range files {
		l.byDigest[f.SHA256] = f
	}
	return l
}

func pick(files []dataloader.File, indexes []int) (picked []dataloader.File) {
	for _, i := range indexes {
		picked = append(picked, files[i])
	}
	return picked
}

// locate returns those recorded files of a job that can still be read, and whether all can. A dataset has one format.
func (r Replay) locate(job Job, recorded []dataloader.File, today listing) (found []dataloader.File, isAll bool) {
	for _, f := range recorded {
		if same, isPresent := today.byDigest[f.SHA256]; isPresent && PlaceOf(same).Name == PlaceOf(f).Name {
			f.Path = same.Path
		} else if (job.Format != r.Today.Format && len(r.Corrected) > 0) || !r.Exists(f) {
			continue
		}
		found = append(found, f)
	}
	return found, len(found) == len(recorded)
}

// withConstants returns files with the partition columns of a recorded file, whose job may have read another directory.
func withConstants(files []dataloader.File, recorded dataloader.File) []dataloader.File {
	files = slices.Clone(files)
	for i, f := range files {
		var options dataloader.FileOptions
		if f.Options != nil {
			options = *f.Options
		}
		options.Constants = nil
		if recorded.Options != nil {
			options.Constants = recorded.Options.Constants
		}
		files[i].Options = &options
	}
	return files
}

// unsplit returns files without what a split and a warm start have added to their descriptions.
func unsplit(files []dataloader.File) (plain []dataloader.File) {
	for _, f := range files {
		plain = append(plain, dataloader.File{Path: f.Path, SHA256: f.SHA256, Bytes: f.Bytes, Labels: f.Labels, Period: f.Period, Options: f.Options})
	}
	return plain
}
