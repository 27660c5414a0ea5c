package workflow

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"path"
	"path/filepath"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/glob"
)

// ResultKey returns the step cache key of a queued step: a digest of its operator, its settings, the content of the
// files that it reads, the seed, the edition and the numerics class. Steps with the same key have the same outputs, in
// any run. The key is empty if the step must not be cached. For a step that runs user code, it covers the step's own
// code directory. The node's software is not known yet and is compared later; see RecordsSoftware.
//
// File paths and process counts do not affect the result and are excluded. The exception is a split, whose outputs
// contain the paths.
func ResultKey(run *weirv1.Run, step *weirv1.Step) string {
	if !step.Reuse || run.Fresh || len(step.Faults) > 0 {
		return ""
	}
	config, err := decodeJSON(step.Config)
	settings, ok := config.(map[string]any)
	if err != nil || !ok {
		return ""
	}
	if mode := settings["mode"]; TraitsOf(step.Operator).Trains && mode != nil && mode != ModeSync && mode != ModeLocal {
		return "" // Its result depends on timing.
	}
	if TraitsOf(step.Operator).Trains && FractionOfStep(run, step) > 0 {
		return "" // With halving, it trains only a part and resumes from its own checkpoint.
	}
	files := byPath(run.Files)
	if edition.Edition(run.Edition).Has(edition.TableDirectories) {
		settings, _ = withTrees(settings, run.Inputs, files).(map[string]any)
	}
	if op := OperatorNamed(step.Operator); op == nil || run.FileList == nil && readsUnrecordedFiles(op.Settings, settings, files) {
		return "" // The client did not record the content of the files.
	}
	for _, name := range sortedKeys(settings) {
		if isExecutionSetting(name) {
			delete(settings, name)
		}
	}
	if step.Job != nil {
		settings["sbatch"] = digest(string(step.Job.Script)) // The script may be outside the code directory.
	}
	var content any
	switch {
	case run.FileList != nil: // The run has too many files to list them inline.
		content = []any{settings, run.FileList.GetDigest()}
	case !TraitsOf(step.Operator).Splits:
		if content, ok = contentOf(settings, files); !ok {
			return ""
		}
	case slices.ContainsFunc(run.Files, func(f *weirv1.InputFile) bool { return f.GetSha256() == "" }):
		return ""
	default:
		content = []any{settings, filesOf(run.Files, func(f *weirv1.InputFile) string { return f.GetPath() })}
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
		if content = []any{content, code}; RecordsSoftware(run, step) {
			content = []any{content, "software"} // Leaders that ignore the software never find these results.
		}
	}
	sum := sha256.Sum256([]byte(encodeJSON([]any{step.Operator, content, run.Seed, run.Edition, run.Numerics})))
	return hex.EncodeToString(sum[:])
}

// isExecutionSetting reports whether a setting affects only how a training job is executed, and not its result.
func isExecutionSetting(setting string) bool {
	return setting == "workers" || setting == "servers" || setting == "copies" || setting == "double_after" || setting == "verify_versions" || strings.HasPrefix(setting, "checkpoint_")
}

// contentOf replaces the paths in a JSON value by the digests of their files. It returns false if a digest is unknown.
func contentOf(value any, files map[string]*weirv1.InputFile) (any, bool) {
	switch value := value.(type) {
	case string:
		return contentOfPath(value, files)
	case []any:
		changed := make([]any, len(value))
		for i, item := range value {
			var ok bool
			if changed[i], ok = contentOf(item, files); !ok {
				return nil, false
			}
		}
		return changed, true
	case map[string]any:
		changed := make(map[string]any, len(value))
		_, isFile := value["sha256"].(string)
		_, isModel := value["digest"].(string)
		for name, member := range value {
			if text, isText := member.(string); isText && isFile && name == "path" {
				changed[name] = extensionOf(text)
				continue
			}
			if isModel && name == "checkpoint" { // The checkpoint is only the location of the parameters; the digest identifies them.
				continue
			}
			var ok bool
			if changed[name], ok = contentOf(member, files); !ok {
				return nil, false
			}
		}
		return changed, true
	}
	return value, true
}

// readsUnrecordedFiles reports whether settings of type t name files that the run has not recorded.
func readsUnrecordedFiles(t Type, value any, files map[string]*weirv1.InputFile) bool {
	switch value := value.(type) {
	case string:
		return (t.Kind == File || t.Kind == Records) && !strings.Contains(value, `"$file"`) && len(filesNamed(value, files)) == 0
	case []any:
		return t.Items != nil && slices.ContainsFunc(value, func(item any) bool { return readsUnrecordedFiles(*t.Items, item, files) })
	case map[string]any:
		for _, setting := range t.Settings {
			if readsUnrecordedFiles(setting.Type, value[setting.Name], files) {
				return true
			}
		}
	}
	return false
}

// contentOfPath returns the extensions and digests of the files that a string refers to, or the string itself if it
// contains no path of the run.
func contentOfPath(text string, files map[string]*weirv1.InputFile) (any, bool) {
	matched, within := filesNamed(text, files), false
	if len(matched) == 0 {
		matched, within = filesWithin(text, files), true
	}
	if len(matched) == 0 {
		return text, true
	}
	if slices.ContainsFunc(matched, func(f *weirv1.InputFile) bool { return f.GetSha256() == "" }) {
		return nil, false
	}
	content := filesOf(matched, func(f *weirv1.InputFile) string { return extensionOf(f.GetPath()) })
	if within {
		return []any{text, content}, true
	}
	return content, true
}

// filesWithin returns the files whose path or directory occurs in a longer string, such as a shell command.
func filesWithin(text string, files map[string]*weirv1.InputFile) (named []*weirv1.InputFile) {
	for _, f := range files {
		dir := filepath.Dir(f.GetPath())
		if strings.Contains(text, f.GetPath()) || len(dir) > 1 && strings.Contains(text, dir) {
			named = append(named, f)
		}
	}
	return named
}

// byPath indexes the input files of a run by path.
func byPath(files []*weirv1.InputFile) map[string]*weirv1.InputFile {
	known := make(map[string]*weirv1.InputFile, len(files))
	for _, f := range files {
		known[f.GetPath()] = f
	}
	return known
}

// filesChanged reports whether the files that a JSON value names differ between two runs.
func filesChanged(encoded string, before, after map[string]*weirv1.InputFile) bool {
	value, err := decodeJSON(encoded)
	if err != nil {
		return false
	}
	old, _ := contentOf(value, before)
	recent, known := contentOf(value, after)
	return known && encodeJSON(old) != encodeJSON(recent)
}

// filesNamed returns the files of a run that a path, directory or glob matches.
func filesNamed(text string, files map[string]*weirv1.InputFile) (matched []*weirv1.InputFile) {
	if f := files[text]; f != nil {
		return []*weirv1.InputFile{f}
	}
	if !strings.ContainsAny(text, "/\\") {
		return nil
	}
	for _, f := range files {
		if glob.Match(text, f.GetPath()) || filepath.Dir(f.GetPath()) == filepath.Clean(text) {
			matched = append(matched, f)
		}
	}
	return matched
}

// filesOf returns the names and digests of files, ordered by path.
func filesOf(files []*weirv1.InputFile, name func(*weirv1.InputFile) string) []any {
	files = slices.Clone(files)
	slices.SortFunc(files, func(a, b *weirv1.InputFile) int { return cmp.Compare(a.GetPath(), b.GetPath()) })
	content := make([]any, 0, 2*len(files))
	for _, f := range files {
		content = append(content, name(f), f.GetSha256())
	}
	return content
}

// extensionOf returns all extensions of a file name, such as .csv.gz, which determine its format.
func extensionOf(file string) string {
	name := path.Base(filepath.ToSlash(file))
	if i := strings.IndexByte(name, '.'); i >= 0 {
		return name[i:]
	}
	return ""
}
