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

// This file has the rules of edition.ChainedJobs: which records are new, and which counters continue.

const (
	// digestDigits is the length of a digest in model.History.Data.
	digestDigits = 16
	// legacyFiles is the number of files above which earlier editions record one digest for all of them.
	legacyFiles = 64
	// maxFiles keeps the description of a model below model.MaxDescriptionBytes.
	maxFiles = 2_000_000
	// wholeFile is the number of learned records of a file that was learned completely.
	wholeFile = math.MaxInt
)

// learned maps the digest of a file to the number of its leading records that a model was trained on.
type learned map[string]int

func digestOf(f dataloader.File) string { return f.SHA256[:min(digestDigits, len(f.SHA256))] }

// readLearned decodes a history. files are those of the new job: if the history has a single digest for the first ones,
// it recognizes them.
func readLearned(history []string, files []dataloader.File) learned {
	l := make(learned, len(history))
	for _, entry := range history {
		digest, count, _ := strings.Cut(entry, ":")
		records, err := strconv.Atoi(count)
		if err != nil {
			records = wholeFile
		}
		l[digest] = records
	}
	all, known := sha256.New(), 0
	for i, f := range files {
		all.Write([]byte(f.SHA256))
		if i >= legacyFiles && l[hex.EncodeToString(all.Sum(nil))[:digestDigits]] > 0 {
			known = i + 1
		}
	}
	for _, f := range files[:known] {
		l[digestOf(f)] = wholeFile
	}
	return l
}

// add records a job on a dataset.
func (l learned) add(data dataloader.Dataset) {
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

// encode returns the value of model.History.Data.
func (l learned) encode() []string {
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

// selectNew removes the records that the earlier model was trained on from the job, and records the rest.
func (e *Model) selectNew(config *workflow.TrainConfig) error {
	data := config.Data
	l := readLearned(e.trained.History.Data, data.Files)
	skip, known := make([]int, len(data.Files)), []string(nil)
	for i, f := range data.Files {
		if skip[i] = min(l[digestOf(f)], f.Records); skip[i] > 0 {
			known = append(known, path.Base(f.Path))
		}
	}
	switch {
	case config.Again:
	case len(known) > 0:
		rest := data.Without(skip)
		if rest.Records == 0 {
			return errKnown(known)
		}
		config.SetData(rest)
		e.notef("from: the model was already trained on %d of the %d files (%s); this job uses only the %d new records",
			len(known), len(data.Files), listNames(known), rest.Records)
		if data.HoldsOutAtRandom() {
			e.notef("from: the test set is sampled by record position across all files, so if a file was removed or inserted " +
				"before others, it includes records that the model was trained on; to avoid this, set 'test' in the split step")
		}
	case e.isLegacy() && len(data.Files) > legacyFiles:
		e.notef("from: the earlier model predates edition 3, when training files were not recorded for jobs with more than %d files; "+
			"all %d files are treated as new", legacyFiles, len(data.Files))
	}
	if l.add(data); len(l) > maxFiles {
		return fmt.Errorf("the model's training history would list %d files, but the limit is %d; train a new model on fewer, larger files",
			len(l), maxFiles)
	}
	e.History.Data = l.encode()
	return nil
}

// isLegacy reports whether the earlier model was trained before edition.ChainedJobs.
func (e *Model) isLegacy() bool { return e.Exists() && e.trained.History.Steps == 0 }

// continueCounters makes the job count on from the earlier model.
func (e *Model) continueCounters(config *workflow.TrainConfig) {
	past, now := e.trained.History, &e.History
	now.Steps, now.Epochs = past.Steps, past.Epochs
	if e.isLegacy() {
		now.Steps = e.trained.Version // The checkpoint has the last use of each row in the versions of its own job.
	}
	config.Table.Clock, config.EarlierEpochs = now.Steps, now.Epochs

	// A chain that was set up when schedules restarted would otherwise decay to a rate of 0 after an upgrade.
	now.RestartsSchedule = past.RestartsSchedule || e.isLegacy()
	schedules := [...]*optim.Schedule{&config.Optimizer.Schedule, &config.Table.Optimizer.Schedule}
	varies := func(s *optim.Schedule) bool { return s.WarmUp > 0 || s.Name != "" && s.Name != "constant" }
	if now.RestartsSchedule || !slices.ContainsFunc(schedules[:], varies) {
		return
	}
	text, _ := json.Marshal(schedules) // The factors come from JSON, so they are finite.
	now.Schedule = string(text)
	ends := func(s *optim.Schedule) bool {
		end, ends := s.End()
		return ends && end < past.ScheduleSteps+config.Plan(0).Steps()
	}
	if !e.keepsState || now.Schedule != past.Schedule || slices.ContainsFunc(schedules[:], ends) {
		return
	}
	now.ScheduleSteps = past.ScheduleSteps
	for _, s := range schedules {
		s.Elapsed = past.ScheduleSteps
	}
	e.notef("from: the learning rate schedule continues after step %d; set 'optimizer_state: false' to restart it", past.ScheduleSteps)
}

// After returns the history of the model that a job has at a version, which took the given steps and began the given
// epochs.
func (e *Model) After(version, steps, epochs uint64) model.History {
	history := e.History
	history.Updates += version
	if e.chained {
		history.Steps += steps
		history.Epochs += epochs
	}
	if history.Schedule != "" {
		history.ScheduleSteps += steps
	}
	return history
}

func (e *Model) notef(format string, args ...any) {
	e.Notes = append(e.Notes, fmt.Sprintf(format, args...))
}

func errKnown(files []string) error {
	return fmt.Errorf("the model was already trained on this data: %s; train on new data only, or set 'again: true'", listNames(files))
}

func listNames(names []string) string {
	const listed = 5
	text := strings.Join(names[:min(len(names), listed)], ", ")
	if len(names) > listed {
		text += fmt.Sprintf(" and %d more", len(names)-listed)
	}
	return text
}
