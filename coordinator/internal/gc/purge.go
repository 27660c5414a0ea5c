package gc

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/workflow"
)

// runPrefixes have a directory for each run, by its id. The ledgers of training jobs are below points/.
var runPrefixes = []string{"checkpoints", "logs", "points", "history", "artifacts", "usage"}

func isRunPrefix(kind string) bool { return slices.Contains(runPrefixes, kind) }

// removedPrefix holds a marker for each run whose files were deleted. The marker is named after the run's number and
// contains its id. A cluster that is restored from an earlier backup has no other way to learn of the deletion.
const removedPrefix = "removed/"

// Tombstone returns the tombstone of a run, without its time.
func Tombstone(ctx context.Context, store blob.Store, run *weirv1.Run) (*weirv1.RemovedRun, error) {
	text, err := proto.Marshal(run)
	if err != nil {
		return nil, err
	}
	digests := cas.Mentions(text)
	if run.Logged != nil {
		err = blob.Walk(ctx, store, "artifacts/"+run.Id+"/", func(o blob.Object) error {
			digests = append(digests, cas.Mentions([]byte(path.Base(o.Key)))...)
			return nil
		})
	}
	return &weirv1.RemovedRun{Id: run.Id, Number: run.Number, Objects: digests}, err
}

// Purge deletes the directories of a removed run. Its content-addressed objects may be shared, so they are left to a pass.
func Purge(ctx context.Context, store blob.Store, run *weirv1.RemovedRun) error {
	if err := store.Put(ctx, removedPrefix+strconv.FormatUint(run.Number, 10), []byte(run.Id)); err != nil {
		return err
	}
	return deleteWithTables(ctx, store, run.Id, func() error {
		for _, directory := range DirectoriesOf(run.Id, run.Number) {
			if err := blob.DeleteAll(ctx, store, directory); err != nil {
				return err
			}
		}
		return nil
	})
}

// DirectoriesOf returns the prefixes of the keys that belong to one run.
func DirectoriesOf(id string, number uint64) (directories []string) {
	for _, prefix := range runPrefixes {
		directories = append(directories, prefix+"/"+id+"/")
	}
	return append(directories, model.TrainingsOf(number)+"/")
}

// IsPurged reports whether the run with a number has been removed, and the deletion of its files has begun.
func IsPurged(ctx context.Context, store blob.Store, number uint64) (bool, error) {
	_, err := blob.Salvage(store.Get(ctx, removedPrefix+strconv.FormatUint(number, 10), 1024))
	if errors.Is(err, blob.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// DeletedSince lists the runs and versions in a restored state whose files were deleted after stateTime.
func DeletedSince(ctx context.Context, store blob.Store, m *state.Machine, stateTime time.Time) (problems []string, err error) {
	var numbers []uint64
	if err := blob.Walk(ctx, store, removedPrefix, func(o blob.Object) error {
		number, err := strconv.ParseUint(path.Base(o.Key), 10, 64)
		if err == nil && o.Modified.After(stateTime) && number <= m.LastRunNumber() && !m.IsRemoved(number) {
			numbers = append(numbers, number)
		}
		return nil
	}); err != nil {
		return nil, err
	}
	if len(numbers) > 0 {
		slices.Sort(numbers)
		problems = append(problems, fmt.Sprintf("runs that were removed later are listed again, without their files; "+
			"remove them with 'weir run rm %s'", strings.Trim(fmt.Sprint(numbers), "[]")))
	}
	for _, id := range m.RunIDs() {
		run, _ := m.FindRun(id) // A missing run has no steps.
		for _, step := range run.GetSteps() {
			isLost, err := hasLostPages(ctx, store, step)
			if err != nil {
				return nil, err
			}
			if isLost {
				problems = append(problems, fmt.Sprintf("run %d: the progress of step %s is no longer in the store, so the step will fail; "+
					"then start it again with 'weir run retry %[1]d --step %[2]s'", run.Number, step.Name))
			}
		}
	}
	for _, version := range m.Versions("", "") {
		digests, _ := cas.References(version.Value) // A value that is not JSON references nothing.
		for _, digest := range digests {
			_, err := blob.Stat(ctx, store, cas.Prefix+digest)
			if errors.Is(err, blob.ErrNotFound) {
				problems = append(problems, fmt.Sprintf("%s %s@%d: its files are no longer in the store; add it again",
					version.Kind, version.Name, version.Version))
				break
			} else if err != nil {
				return nil, err
			}
		}
	}
	return problems, nil
}

// hasLostPages reports whether a page of an active large loop is missing. Each change of a page replaces it, and the old
// one is collected after the retention period.
func hasLostPages(ctx context.Context, store blob.Store, step *weirv1.Step) (bool, error) {
	if workflow.StepEnded(step.State) {
		return false, nil
	}
	for _, page := range step.Children.GetPages().GetList() {
		if _, err := blob.Stat(ctx, store, cas.Prefix+page.Digest); errors.Is(err, blob.ErrNotFound) {
			return true, nil
		} else if err != nil {
			return false, err
		}
	}
	return false, nil
}
