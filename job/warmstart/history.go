package warmstart

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/training/optim"
	"github.com/weir-ml/weir/workflow"
)

// This file has the rules of encoding.ChainedJobs: which records are new, and which counters continue.

const (
	// digestDigits is the length of a digest in model.History.Data.
	digestDigits = 16
	// legacyFiles is the number of files above which earlier editions record one digest for all of them.
	legacyFiles = 64
	// maxFiles keeps the description of a model below model.MaxDescriptionBytes.
	maxFiles = 2_000_000
	// wholeFile is the record count that marks a file as fully trained on.
	wholeFile = math.MaxInt
)

// seenRecords maps a file's digest to the number of its leading records that a model was trained on. An entry of 0
// marks a file of an unfinished epoch; see DataInFirstEpoch.
type seenRecords map[string]int

func digestOf(f dataloader.File) string { return f.SHA256[:min(digestDigits, len(f.SHA256))] }

// decodeHistory decodes model.History.Data. A legacy history has one combined digest for many files, which is matched
// against each prefix of files, the new job's inputs.
func decodeHistory(history []string, files []dataloader.File) seenRecords {
	l := make(seenRecords, len(history))
	for _, entry := range history {
		digest, count, _ := strings.Cut(entry, ":")
		records, err := strconv.Atoi(count)
		if err != nil {
			records = wholeFile
		}
		l[digest] = max(l[digest], records)
	}
	all, seen := sha256.New(), 0
	for i, f := range files {
		all.Write([]byte(f.SHA256))
		if i >= legacyFiles && l[hex.EncodeToString(all.Sum(nil))[:digestDigits]] > 0 {
			seen = i + 1
		}
	}
	for _, f := range files[:seen] {
		l[digestOf(f)] = wholeFile
	}
	return l
}

// Counts returns, by a file's digest, the number of its leading records that a list in the notation of model.History.Data
// covers. That may exceed the file's length.
func Counts(history []string) map[string]int { return decodeHistory(history, nil) }

// Entries is the inverse of Counts.
func Entries(counts map[string]int) []string { return seenRecords(counts).encode() }

// IsDropped reports whether a user has dropped the records of a file from a model's chain.
func IsDropped(h model.History, f dataloader.File) bool {
	_, isDropped := slices.BinarySearch(h.Dropped, digestOf(f))
	return isDropped
}

// add marks the records of a dataset as seen.
func (l seenRecords) add(data dataloader.Dataset) {
	for i, records := range data.Covered() {
		f := data.Files[i]
		if records == f.Records {
			records = wholeFile
		}
		if records > l[digestOf(f)] {
			l[digestOf(f)] = records
		}
	}
}

// unfinished returns the names of the files that belong to an epoch that a job began but did not complete.
func (l seenRecords) unfinished(files []dataloader.File) (names []string) {
	for _, f := range files {
		records, isListed := l[digestOf(f)]
		if isListed && records == 0 {
			names = append(names, path.Base(f.Path))
		}
	}
	return names
}

// encode returns the value of model.History.Data.
func (l seenRecords) encode() []string {
	var history []string
	for digest, records := range l {
		if records != wholeFile {
			digest += ":" + strconv.Itoa(records)
		}
		history = append(history, digest)
	}
	slices.Sort(history)
	return history
}

// selectNew excludes from the job all records that the base model was already trained on, and adds the remaining records
// to the history.
func (w *Model) selectNew(config *workflow.TrainConfig) error {
	data := config.Data
	if data.Stream != nil { // See KnownRecords and DataAfter.
		w.History.Data = w.base.History.Data
		return nil
	}
	learned := config.Learned.Joined()
	w.learned = learned.Files
	w.History.Dropped = slices.Compact(slices.Sorted(slices.Values(slices.Concat(w.base.History.Dropped, learned.Dropped))))
	l := decodeHistory(slices.Concat(w.base.History.Data, w.learned), data.Files)
	skip, seen, hasDropped := make([]int, len(data.Files)), []string(nil), false
	for i, f := range data.Files {
		skip[i] = min(l[digestOf(f)], f.Records)
		if skip[i] > 0 {
			seen = append(seen, path.Base(f.Path))
		}
		hasDropped = hasDropped || IsDropped(w.History, f)
	}
	switch {
	case config.Again:
	case len(seen) == len(data.Files) && data.Selection.DependsOnAllRecords():
		return errAlreadyTrained(seen)
	case len(seen) > 0 && data.Selection.DependsOnAllRecords():
		return fmt.Errorf("the model was already trained on %s, and new files move records between the sets of a stratified, grouped "+
			"or cross-validation split; pass only the new files to the split step, or use a random split", listNames(seen))
	case len(seen) > 0:
		rest := data.Without(skip)
		if rest.Records == 0 {
			return errAlreadyTrained(seen)
		}
		config.SetData(rest)
		use := "trained"
		if data.Files[0].IsRecord() { // The history includes held-out records, which here are whole files.
			use = "trained or tested"
		}
		use += " on"
		if hasDropped {
			use += ", or a user has dropped,"
		}
		w.notef("from: the model was already %s %d of the %d files (%s); this job uses only the %d new records",
			use, len(seen), len(data.Files), listNames(seen), rest.Records)
		if data.HoldsOutAtRandom() && !data.Selection.ByFile {
			w.notef("from: the test set is sampled by record position across all files, so if a file was removed or inserted " +
				"before others, it includes records that the model was trained on; to avoid this, set 'test' in the split step")
		}
	case w.isLegacy() && len(data.Files) > legacyFiles:
		w.notef("from: the earlier model predates edition 3, when training files were not recorded for jobs with more than %d files; "+
			"all %d files are treated as new", legacyFiles, len(data.Files))
	}
	if unfinished := l.unfinished(data.Files); len(unfinished) > 0 && !config.Again {
		w.notef("from: the earlier model did not complete an epoch over %s, because of 'stop_after', early stopping or an earlier best step; "+
			"this job treats these files as new, so it may repeat some records", listNames(unfinished))
	}
	l.add(data)
	if len(l) > maxFiles {
		return fmt.Errorf("the model's training history would list %d files, but the limit is %d; train a new model on fewer, larger files",
			len(l), maxFiles)
	}
	w.History.Data = l.encode()
	return nil
}

// isLegacy reports whether the base model was trained before encoding.ChainedJobs.
func (w *Model) isLegacy() bool { return w.Exists() && w.base.History.Steps == 0 }

// continueCounters continues the base model's step and epoch counts and, if possible, its learning rate schedule.
func (w *Model) continueCounters(config *workflow.TrainConfig) {
	prev, cur := w.base.History, &w.History
	cur.Steps, cur.Epochs = prev.Steps, prev.Epochs
	if w.isLegacy() {
		cur.Steps = w.base.Version // The checkpoint records each row's last use as a version of the job that wrote it.
	}
	config.Table.Clock, config.EarlierEpochs = cur.Steps, cur.Epochs

	// Chains that began under an edition that restarts schedules keep doing so. Otherwise their learning rate would
	// decay to 0 after an upgrade.
	cur.RestartsSchedule = prev.RestartsSchedule || w.isLegacy()
	schedules := [...]*optim.Schedule{&config.Optimizer.Schedule, &config.Table.Optimizer.Schedule}
	varies := func(s *optim.Schedule) bool { return s.WarmUp > 0 || (s.Name != "" && s.Name != "constant") }
	if cur.RestartsSchedule || !slices.ContainsFunc(schedules[:], varies) {
		return
	}
	text, _ := json.Marshal(schedules) // The factors come from JSON, so they are finite.
	cur.Schedule = string(text)
	ends := func(s *optim.Schedule) bool {
		end, ends := s.End()
		return ends && end < prev.ScheduleSteps+config.ScheduleSteps()
	}
	if !w.keepsState || cur.Schedule != prev.Schedule || slices.ContainsFunc(schedules[:], ends) {
		return
	}
	cur.ScheduleSteps = prev.ScheduleSteps
	for _, s := range schedules {
		s.Elapsed = prev.ScheduleSteps
	}
	w.notef("from: the learning rate schedule continues after step %d; set 'optimizer_state: false' to restart it", prev.ScheduleSteps)
}

// After returns the model's history once the job has reached version, having run the given steps and started the given
// epochs.
func (w *Model) After(version, steps, epochs uint64) model.History {
	history := w.History
	history.Updates += version
	if w.chained {
		history.Steps += steps
		history.Epochs += epochs
	}
	if history.Schedule != "" {
		history.ScheduleSteps += steps
	}
	return history
}

// DataInFirstEpoch returns model.History.Data for a model that is saved before the end of the job's first epoch over
// data. A history cannot list the records of a partial shuffled epoch, so all records that were new to the job still
// count as new (E4).
func (w *Model) DataInFirstEpoch(data dataloader.Dataset) []string {
	if data.Stream != nil {
		return w.History.Data
	}
	seen := decodeHistory(slices.Concat(w.base.History.Data, w.learned), data.Files)
	for i, records := range data.Covered() {
		digest := digestOf(data.Files[i])
		_, isListed := seen[digest]
		if records > 0 && !isListed {
			seen[digest] = 0
		}
	}
	return seen.encode()
}

func (w *Model) notef(format string, args ...any) {
	w.Notes = append(w.Notes, fmt.Sprintf(format, args...))
}

func errAlreadyTrained(files []string) error {
	return fmt.Errorf("%w: %s; train on new data only, or set 'again: true'", ErrNothingNew, listNames(files))
}

func listNames(names []string) string {
	const maxListed = 5
	text := strings.Join(names[:min(len(names), maxListed)], ", ")
	if len(names) > maxListed {
		text += fmt.Sprintf(" and %d more", len(names)-maxListed)
	}
	return text
}
