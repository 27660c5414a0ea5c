package worker

import (
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/checkpoint/loopfiles"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// The output files of replica 0 are part of a version (P11). They are stored while that replica's script waits after
// submitting a gradient, and restored at the script's request.

// trackFiles starts tracking the output files, if the step has any. training is "<run>/<step>".
func (s *scriptPool) trackFiles(training string) {
	if len(s.config.Files) > 0 {
		paths := slices.Sorted(maps.Values(s.config.Files))
		s.files = loopfiles.New(loopfiles.Config{Training: training, Dir: s.dir, Paths: paths, User: s.user}, s.store)
	}
}

// prepareFiles is called before the script of replica 0 starts. It returns the environment variable that lists the files
// for the script.
func (s *scriptPool) prepareFiles() (string, error) {
	var paths []string
	for _, path := range s.config.Files {
		if !filepath.IsAbs(path) {
			path = filepath.Join(s.dir, path)
		}
		paths = append(paths, path)
	}
	slices.Sort(paths)
	encoded, err := json.Marshal(paths)
	if err != nil {
		return "", err
	}
	return "WEIR_FILES=" + string(encoded), s.files.BeforeStart(s.ctx)
}

// saveFiles stores the output files for the version that the pending step produces.
func (s *scriptPool) saveFiles(a *weirv1.Assignment, version uint64, isCheckpoint bool) error {
	if s.files == nil {
		return nil
	}
	return s.files.Save(s.ctx, loopfiles.Point{Lineage: a.GetLineage(), Version: version}, isCheckpoint)
}

// restoreFiles returns the output files to the version at which a script continues.
func (s *scriptPool) restoreFiles(p *script) error {
	if s.files == nil || p.replica != 0 {
		return nil
	}
	start := s.assignment.GetRestore()
	warnings, err := s.files.Restore(s.ctx, loopfiles.Request{
		At:     loopfiles.Point{Lineage: s.assignment.GetLineage(), Version: p.version},
		Parent: start.GetTraining(), ParentAt: loopfiles.Point{Lineage: start.GetLineage(), Version: start.GetVersion()},
		RollsBack: p.gradients > 0, Open: p.request.Open, Busy: p.request.Busy, OnlyMissing: !p.request.Restores,
	})
	if err != nil {
		return err
	}
	return s.addNotes(warnings)
}

// maxNoteBytes limits a note that a script sends with a step, and maxNotes their number.
const maxNoteBytes, maxNotes = 4 << 10, 100

// addNotes reports warnings at once. It also stores them, so that the worker that ends the job can return them in the
// "notes" output.
func (s *scriptPool) addNotes(notes []string) error {
	for _, note := range notes {
		note = note[:min(len(note), maxNoteBytes)]
		if _, isKnown := s.noted.LoadOrStore(note, true); isKnown || s.numNotes.Add(1) > maxNotes {
			continue
		}
		s.warnf("%s", note)
		if _, err := s.store.Create(s.ctx, s.key+"/notes/"+cas.Digest([]byte(note)), []byte(note)); err != nil {
			s.noted.Delete(note)
			return fmt.Errorf("store a note of the script: %w", err)
		}
	}
	return nil
}

// collectNotes adds the warnings that any worker has stored to the notes of the step.
func (s *scriptPool) collectNotes() error {
	objects, err := s.store.List(s.ctx, s.key+"/notes/")
	if err != nil {
		return err
	}
	for _, o := range objects[:min(len(objects), maxNotes)] {
		note, err := s.store.Get(s.ctx, o.Key, maxNoteBytes)
		if err != nil {
			return err
		}
		s.notes.Notef("%s", note)
	}
	return nil
}
