package jobgen

import (
	"slices"
	"testing"

	"github.com/weir-ml/weir/internal/test/budget"
	"github.com/weir-ml/weir/training/settings"
)

// rowsOf returns the settings that a job states. Every job has data.
func rowsOf(job *Job) []string {
	all := job.assignments()
	return slices.Concat(all.below("train").names(), all.below("final").names(), []string{"data"})
}

func TestJobsCoverEveryPairOfSettings(t *testing.T) {
	budget.FullOnly(t)
	isRun := make(map[option]bool)
	allOptions := slices.Clone(options)
	for _, kind := range slices.Concat(InProcess, []Kind{Module, Plugin, Loop}) {
		accepted, refused := Generate(kind, 1)
		t.Logf("%s: %d jobs are accepted, and %d refused", kind.Name, len(accepted), len(refused))
		allOptions = append(allOptions, kind.own...)
		for _, job := range accepted {
			for _, o := range job.options {
				isRun[o] = true
			}
		}
		// These two belong to different modes, and a job has either a model or a command.
		covered := map[[2]string]bool{{"staleness", "average_every"}: true}
		otherKind := "command"
		if kind.Name == Loop.Name {
			otherKind = "model"
		}
		for _, job := range slices.Concat(accepted, refused) {
			rows := append(rowsOf(job), otherKind)
			for _, a := range rows {
				for _, b := range rows {
					covered[[2]string{a, b}] = true
				}
			}
		}
		table := settings.All()
		for i, a := range table {
			for _, b := range table[:i] {
				if !covered[[2]string{a.Name, b.Name}] {
					t.Fatalf("no job of the kind %s has both %s and %s; add an option to options.go", kind.Name, a.Name, b.Name)
				}
			}
		}
	}
	for _, o := range allOptions {
		if !isRun[o] {
			t.Errorf("the option %q is in no accepted job", o)
		}
	}
}

func TestJobsDependOnlyOnTheSeed(t *testing.T) {
	text := func(seed uint64) string {
		jobs, _ := generate(Trees, seed, 1)
		job := jobs[0]
		return job.Workflow() + job.table("day", 20, job.assignments().below("data"))
	}
	first, again, other := text(1), text(1), text(2)
	if first != again || first == other {
		t.Errorf("the seeds 1, 1 and 2 give\n%s\n%s\n%s", first, again, other)
	}
}
