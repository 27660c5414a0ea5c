package jobgen

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/workflow"
)

// Job is a workflow with its data. Its step train has the generated settings.
type Job struct {
	// Name is unique among the accepted jobs of a seed.
	Name string
	// GPUs is the number of GPUs for each worker that trains.
	GPUs int

	kind    Kind
	seed    uint64
	options []option
}

// randomFor returns an independent source for each purpose.
func randomFor(seed uint64, purpose string) *rand.Rand {
	return rand.New(rand.NewPCG(seed, xxhash.Sum64String(purpose)))
}

// Random returns a source that depends only on the job and a purpose.
func (j *Job) Random(purpose string) *rand.Rand { return randomFor(j.seed, purpose) }

// assignments maps paths to values in YAML.
type assignments map[string]string

func (o option) assignments() assignments {
	parsed := make(assignments)
	for assignment := range strings.SplitSeq(string(o), ";") {
		if path, value, ok := strings.Cut(strings.TrimSpace(assignment), ": "); ok {
			parsed[path] = value
		}
	}
	return parsed
}

// below returns the assignments within a section, with paths relative to it.
func (a assignments) below(section string) assignments {
	inner := make(assignments)
	for path, value := range a {
		if rest, ok := strings.CutPrefix(path, section+"."); ok {
			inner[rest] = value
		}
	}
	return inner
}

// names returns the distinct first elements of the paths, in sorted order.
func (a assignments) names() (names []string) {
	for path := range a {
		name, _, _ := strings.Cut(path, ".")
		names = append(names, name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// String returns a YAML mapping on one line.
func (a assignments) String() string {
	var fields []string
	for _, name := range a.names() {
		value, isLeaf := a[name]
		if !isLeaf {
			value = a.below(name).String()
		}
		fields = append(fields, name+": "+value)
	}
	return "{" + strings.Join(fields, ", ") + "}"
}

func (j *Job) with(o option) *Job {
	return &Job{kind: j.kind, seed: j.seed, options: append(slices.Clone(j.options), o)}
}

// isContradictory reports whether two options give one path different values.
func (j *Job) isContradictory() bool {
	all := make(assignments)
	for _, o := range j.options {
		for path, value := range o.assignments() {
			if earlier, ok := all[path]; ok && earlier != value {
				return true
			}
			all[path] = value
		}
	}
	return false
}

func (j *Job) isValid() bool { return !j.isContradictory() && j.Validate() == nil }

// Validate returns the error of 'weir validate' for the workflow alone.
func (j *Job) Validate() error {
	_, err := workflow.Compile(workflowFile, j.Workflow(), workflow.Options{})
	return err
}

var choice = regexp.MustCompile(`<[^>]*>`)

// assignments returns those of the kind and of all options, with their values drawn.
func (j *Job) assignments() assignments {
	all := j.kind.defaults.assignments()
	for _, o := range j.options {
		maps.Copy(all, o.assignments())
	}
	for path, value := range all {
		all[path] = choice.ReplaceAllStringFunc(value, func(list string) string {
			return pick(j.Random(path), strings.Split(strings.Trim(list, "<>"), "|")...)
		})
	}
	return all
}

func pick[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// Has reports whether the job assigns a path, such as "train.validation".
func (j *Job) Has(path string) bool { return j.assignments()[path] != "" }

func (j *Job) isLoop() bool { return j.kind.Name == Loop.Name }

const workflowHeader = `apiVersion: weir/v1
kind: Workflow
name: generated
seed: %d
inputs:
  data: {type: file, default: days}
  first: {type: file, default: days/1.csv}
  queries: {type: file, default: queries.csv}
steps:
`

// Workflow returns the text of the workflow file.
func (j *Job) Workflow() string {
	text := fmt.Sprintf(workflowHeader, j.seed%1000)
	addStep := func(name, operator string, settings assignments) {
		resources := assignments{"cpu": "0.1"}
		if j.GPUs > 0 && workflow.TraitsOf(operator).Trains {
			resources["gpus"] = fmt.Sprint(j.GPUs)
		}
		text += fmt.Sprintf("  %s:\n    operator: %s\n    resources: %v\n    with: %v\n", name, operator, resources, settings)
	}
	all := j.assignments()
	split := all.below("split")
	train := all.below("train")
	predict := all.below("predict")
	if j.isLoop() {
		addStep("train", "replicate", train)
		return text
	}
	if train["from"] != "" {
		addStep("first", "split", earlierSplit(split))
		addStep("earlier", "train", earlierJob(train))
	}
	split["data"] = "'${inputs.data}'"
	addStep("split", "split", split)

	train["data"] = "'${steps.split.train}'"
	if train["epochs"] == "" && train["model.trees"] == "" && split["follow"] == "" {
		train["epochs"] = "2"
	}
	addStep("train", "train", train)
	if final := all.below("final"); len(final) > 0 {
		addStep("final", "train", final)
	}

	predict["data"] = "'${inputs.queries}'"
	predict["model"] = "'${steps.train.model}'"
	addStep("predict", "predict", predict)
	return text
}

// earlierSplit returns the split for the model of a warm start. It reads the first of the job's two files.
func earlierSplit(split assignments) assignments {
	earlier := maps.Clone(split)
	earlier["data"] = "'${inputs.first}'"
	delete(earlier, "follow")
	delete(earlier, "window")
	return earlier
}

// earlierJob returns a short job with the same model and optimizer.
func earlierJob(train assignments) assignments {
	earlier := assignments{"data": "'${steps.first.train}'", "epochs": "1", "replicas": "1", "servers": "1"}
	for path, value := range train {
		setting, _, _ := strings.Cut(path, ".")
		if slices.Contains([]string{"model", "catalog", "optimizer", "table"}, setting) {
			earlier[path] = value
		}
	}
	if strings.Contains(train["model_parallel"], "pipeline") { // A module's pipeline can continue only another.
		earlier["model_parallel"] = "{split: pipeline, shards: 1}"
	}
	return earlier
}
