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

// ResultKey names all that the outputs of a queued step follow from: its operator and settings, the content of the files that it reads, the
// seed, the edition and the numerics class. Steps with one key have equal outputs, whichever runs they belong to. It is empty for steps
// whose outputs must not be taken from another one. For a step that runs the user's code it covers the step's own code
// directory; the software of the node is not known yet, and is compared later, see RecordsSoftware.
//
// Where files lie says nothing of their content, nor does it how many processes work. So these are no part of it. But what split hands on
// names the files, so there it matters.
func ResultKey(run *weirv1.Run, step *weirv1.Step) string {
	if !step.Reuse || run.Fresh || len(step.Faults) > 0 {
		return ""
	}
	config, err := decode(step.Config)
	settings, ok := config.(map[string]any)
	if err != nil || !ok {
		return ""
	}
	if mode := settings["mode"]; TraitsOf(step.Operator).Trains && mode != nil && mode != ModeSync && mode != ModeLocal {
		return "" // Its result depends on timing.
	}
	if TraitsOf(step.Operator).Trains && FractionOfStep(run, step) > 0 {
		return "" // It goes on from its own checkpoint.
	}
	files := byPath(run.Files)
	if edition.Edition(run.Edition).Has(edition.TableDirectories) {
		settings, _ = withTrees(settings, run.Inputs, files).(map[string]any)
	}
	if operator := operatorNamed(step.Operator); operator == nil || run.FileList == nil && readsUnknown(operator.Settings, settings, files) {
		return "" // Whoever submitted the run did not say what the files held.
	}
	for _, name := range sortedKeys(settings) {
		if aboutProcesses(name) {
			delete(settings, name)
		}
	}
	if step.Job != nil {
		settings["sbatch"] = digest(string(step.Job.Script)) // It need not be among the code.
	}
	var content any
	switch {
	case run.FileList != nil: // There are very many.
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
		if !run.OwnFolders { // It sees whatever lies where its agent was started.
			return ""
		}
		code := []any{}
		for _, folder := range run.Code {
			if folder.GetName() == CodeFolder(run.Body, setting) {
				code = append(code, folder.GetName(), folder.GetContent().GetDigest())
			}
		}
		if content = []any{content, code}; RecordsSoftware(run, step) {
			content = []any{content, "software"} // Leaders that ignore the software never find these results.
		}
	}
	sum := sha256.Sum256([]byte(encode([]any{step.Operator, content, run.Seed, run.Edition, run.Numerics})))
	return hex.EncodeToString(sum[:])
}

// aboutProcesses reports whether a setting says how a training is carried, and nothing of its result.
func aboutProcesses(setting string) bool {
	return setting == "workers" || setting == "servers" || setting == "copies" || setting == "double_after" || setting == "verify_versions" || strings.HasPrefix(setting, "checkpoint_")
}

// contentOf replaces paths by what lies there. It fails for files whose content is not known.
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
				changed[name] = endingOf(text)
				continue
			}
			if isModel && name == "checkpoint" { // Where its parameters are. The digest says which.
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

// readsUnknown reports whether settings name files that the run has not recorded.
func readsUnknown(t Type, value any, files map[string]*weirv1.InputFile) bool {
	switch value := value.(type) {
	case string:
		return (t.Kind == File || t.Kind == Records) && !strings.Contains(value, `"$file"`) && len(filesNamed(value, files)) == 0
	case []any:
		return t.Items != nil && slices.ContainsFunc(value, func(item any) bool { return readsUnknown(*t.Items, item, files) })
	case map[string]any:
		for _, setting := range t.Settings {
			if readsUnknown(setting.Type, value[setting.Name], files) {
				return true
			}
		}
	}
	return false
}

// contentOfPath returns the names and digests of the files that a text means, or the text if it has no path of the run.
func contentOfPath(text string, files map[string]*weirv1.InputFile) (any, bool) {
	meant, within := filesNamed(text, files), false
	if len(meant) == 0 {
		meant, within = filesWithin(text, files), true
	}
	if len(meant) == 0 {
		return text, true
	}
	if slices.ContainsFunc(meant, func(f *weirv1.InputFile) bool { return f.GetSha256() == "" }) {
		return nil, false
	}
	content := filesOf(meant, func(f *weirv1.InputFile) string { return endingOf(f.GetPath()) })
	if within {
		return []any{text, content}, true
	}
	return content, true
}

// filesWithin returns the files that a longer text names, such as a command for a shell: those whose path or folder is a part of it.
func filesWithin(text string, files map[string]*weirv1.InputFile) (named []*weirv1.InputFile) {
	for _, f := range files {
		folder := filepath.Dir(f.GetPath())
		if strings.Contains(text, f.GetPath()) || len(folder) > 1 && strings.Contains(text, folder) {
			named = append(named, f)
		}
	}
	return named
}

func byPath(files []*weirv1.InputFile) map[string]*weirv1.InputFile {
	known := make(map[string]*weirv1.InputFile, len(files))
	for _, f := range files {
		known[f.GetPath()] = f
	}
	return known
}

// readsOther reports whether the files that an encoded value names were others before.
func readsOther(encoded string, before, after map[string]*weirv1.InputFile) bool {
	value, err := decode(encoded)
	if err != nil {
		return false
	}
	old, _ := contentOf(value, before)
	recent, known := contentOf(value, after)
	return known && encode(old) != encode(recent)
}

// filesNamed returns the files of a run that a path, a folder or a glob means.
func filesNamed(text string, files map[string]*weirv1.InputFile) (meant []*weirv1.InputFile) {
	if f := files[text]; f != nil {
		return []*weirv1.InputFile{f}
	}
	if !strings.ContainsAny(text, "/\\") {
		return nil
	}
	for _, f := range files {
		if glob.Match(text, f.GetPath()) || filepath.Dir(f.GetPath()) == filepath.Clean(text) {
			meant = append(meant, f)
		}
	}
	return meant
}

// filesOf returns names and digests of files, in the order of their paths.
func filesOf(files []*weirv1.InputFile, name func(*weirv1.InputFile) string) []any {
	files = slices.Clone(files)
	slices.SortFunc(files, func(a, b *weirv1.InputFile) int { return cmp.Compare(a.GetPath(), b.GetPath()) })
	content := make([]any, 0, 2*len(files))
	for _, f := range files {
		content = append(content, name(f), f.GetSha256())
	}
	return content
}

// endingOf returns the part of a file's name that tells its format, such as .csv.gz.
func endingOf(file string) string {
	name := path.Base(filepath.ToSlash(file))
	if i := strings.IndexByte(name, '.'); i >= 0 {
		return name[i:]
	}
	return ""
}
