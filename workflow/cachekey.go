package workflow

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/training/settings"
	"github.com/weir-ml/weir/workflow/internal/cachekey"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

// ResultKey returns the step cache key of a queued step: a digest of its operator, its settings, the content of the
// files that it reads, the seed, the edition and the numerics class. Steps with the same key have the same outputs, in
// any run. The key is empty if the step must not be cached. For a step that runs user code, it covers the step's own
// code directory and Python lock. The node's software is not known yet and is compared later; see RecordsSoftware.
//
// File paths and process counts do not affect the result and are excluded. The exception is a split, whose outputs
// contain the paths.
func ResultKey(run *weirv1.Run, step *weirv1.Step) string {
	if !step.Reuse || run.Fresh || len(step.Faults) > 0 || follows(step) || writesBucket(step) {
		return ""
	}
	if _, runsCode := CodeOf(step); !runsCode && hasMovableImage(step.Image) && edition.Edition(run.Edition).Has(edition.PinnedImages) {
		return "" // A step with code is cached only on request, and then gets a warning.
	}
	if run.Fork.GetStep() == step.Name && run.Fork.GetRecord().GetRevision() != nil {
		return "" // Other code has run its first training steps.
	}
	decoded, err := syntax.DecodeJSON(step.Config)
	config, ok := decoded.(map[string]any)
	if err != nil || !ok {
		return ""
	}
	if TraitsOf(step.Operator).Trains && settings.Of(settings.Job{Settings: config}).DependsOnTiming() {
		return ""
	}
	if TraitsOf(step.Operator).Trains && FractionOfStep(run, step) > 0 {
		return "" // With halving, the step runs only part of the training and resumes from its own checkpoint.
	}
	files := cachekey.ByPath(run.Files)
	config, _ = cachekey.WithTrees(config, run.Inputs, files).(map[string]any)
	op := OperatorNamed(step.Operator)
	if op == nil || (run.FileList == nil && readsUnrecordedFiles(op.Settings, config, files)) {
		return "" // The client did not record the content of the files.
	}
	maps.DeleteFunc(config, func(name string, _ any) bool { return IsExecutionSetting(name) })
	if step.Job != nil {
		config["sbatch"] = cachekey.Digest(string(step.Job.Script)) // The script may be outside the code directory.
	}
	var content any
	switch {
	case run.FileList != nil: // The run has too many files to list them inline.
		content = []any{config, run.FileList.GetDigest()}
	case !TraitsOf(step.Operator).Splits:
		if content, ok = cachekey.ContentOf(config, files); !ok {
			return ""
		}
	case slices.ContainsFunc(run.Files, func(f *weirv1.InputFile) bool { return f.GetSha256() == "" }):
		return ""
	default:
		content = []any{config, cachekey.FilesOf(run.Files, func(f *weirv1.InputFile) string { return f.GetPath() })}
	}
	if TraitsOf(step.Operator).RunsCommand {
		if digests := cachekey.Directories(step.Config, run.Inputs, files); len(digests) > 0 {
			content = []any{content, "directories", digests}
		}
	}
	if setting, runs := CodeOf(step); runs {
		if !run.OwnFolders { // It runs in the agent's working directory, whose content is unknown.
			return ""
		}
		code := []any{}
		for _, dir := range run.Code {
			if dir.GetName() == CodeFolder(run.Body, setting) {
				code = append(code, dir.GetName(), dir.GetContent().GetDigest())
			}
		}
		if step.Python != nil {
			code = append(code, "python", LockOf(run, step).GetDigest())
		}
		content = []any{content, code}
		if RecordsSoftware(step) {
			content = []any{content, "software"}
		}
	}
	if runsDuckDB(step) && len(step.Groups) > 0 { // Spilling to disk changes the order of records.
		content = []any{content, "python", LockOf(run, step).GetDigest(), step.Groups[0].GetResources().GetMemoryBytes()}
	}
	if step.Image != "" {
		content = []any{content, "image", step.Image}
	}
	hasGPUs := slices.ContainsFunc(step.Groups, func(g *weirv1.TaskGroup) bool { return g.GetResources().GetGpus() > 0 })
	if hasGPUs { // A GPU rounds differently than a CPU.
		content = []any{content, "gpu"}
	}
	sum := sha256.Sum256([]byte(syntax.EncodeJSON([]any{step.Operator, content, run.Seed, run.Edition, run.Numerics})))
	return hex.EncodeToString(sum[:])
}

// IsExecutionSetting reports whether a setting affects only how a training job is executed, and not its result.
func IsExecutionSetting(setting string) bool {
	return settings.Named(setting).Affects == settings.Execution
}

// readsUnrecordedFiles reports whether settings of type t name files that the run has not recorded.
func readsUnrecordedFiles(t Type, value any, files map[string]*weirv1.InputFile) bool {
	switch value := value.(type) {
	case string:
		if t.Table && strings.HasPrefix(value, `{"`) {
			return false // A dataset has the digests of its files.
		}
		return (t.Kind == File || t.Kind == Records) && !strings.Contains(value, `"$file"`) && len(cachekey.FilesNamed(value, files)) == 0
	case []any:
		return t.Items != nil && slices.ContainsFunc(value, func(item any) bool { return readsUnrecordedFiles(*t.Items, item, files) })
	case map[string]any:
		if t.Items != nil && t.Items.Table {
			return slices.ContainsFunc(sortedKeys(value), func(name string) bool { return readsUnrecordedFiles(*t.Items, value[name], files) })
		}
		return slices.ContainsFunc(t.Settings, func(s Setting) bool { return readsUnrecordedFiles(s.Type, value[s.Name], files) })
	}
	return false
}

// RecordsSoftware reports whether agents report the interpreter and packages with which they start a step. A cached
// result of such a step is valid only for the software that computed it.
func RecordsSoftware(step *weirv1.Step) bool {
	_, runsCode := CodeOf(step)
	return runsCode
}
