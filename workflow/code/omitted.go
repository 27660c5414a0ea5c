package code

import (
	"path"
	"regexp"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// The values of weirv1.OmittedPath.Reason.
const (
	Ignored    = "ignored"
	Hidden     = "hidden"
	TooLarge   = "size"
	Input      = "input"
	Workflow   = "workflow"
	Outside    = "outside"
	Credential = "credential"
	Cluster    = "cluster"
)

var explanations = map[string]string{
	Ignored:    "Git ignores it; add it to Git, or pass it with --data ('links' in a workflow)",
	Hidden:     "hidden files are uploaded only from a Git repository; rename it, or add it to one",
	TooLarge:   "the code exceeds its size limit; pass it with --data ('links' in a workflow)",
	Input:      "it is a large input; pass the path of the input to the command, or list it under 'links'",
	Workflow:   "it has the name of the workflow file; rename it, or submit a script with --code",
	Outside:    "it is outside the code directory; upload the repository with --code ('code' in a workflow)",
	Credential: "it is a credential file; store the credential with 'weir secret set', and list it under the step's 'secrets'",
	Cluster:    "it is a data directory of Weir; move the files that the step needs out of it",
}

var (
	missingFile   = regexp.MustCompile(`(?i)no such file|not ?found|not exist|(cannot|can't|could not|couldn't|unable to) (open|find)|\bcheck that .* exists`)
	missingModule = regexp.MustCompile(`No module named '?([\w.]+)`)
	missingName   = regexp.MustCompile(`cannot import name '(\w+)' from (?:partially initialized module )?'([\w.]+)'`)
	quotedText    = regexp.MustCompile(`'([^']+)'|"([^"]+)"`)
	// unquotedPath matches words that cannot be prose: those with a slash or an inner dot, and the subject of "No such file".
	unquotedPath = regexp.MustCompile(`([^\s'"():,=]*[./][^\s'"():,]*[^\s'"():,.])|(\S+): No such file`)
	// taskPath matches a path in the directory of a command, whose subdirectory "work" has the code.
	taskPath = regexp.MustCompile(`^/.*/command-\d+/(.+)`)
)

// ExplainMissing returns why a file or module that the lines of an error report as missing was not uploaded, or "".
func ExplainMissing(origin *weirv1.CodeOrigin, lines []string) string {
	for _, line := range lines {
		files, module := missingFiles(line), missingModulePath(line)
		for _, omitted := range origin.GetOmitted() {
			explanation := explanations[omitted.GetReason()]
			if explanation != "" && (holdsFile(omitted.Path, files) || holdsModule(omitted.Path, module)) {
				return omitted.Path + " was not uploaded, because " + explanation + siblingAdvice(origin, omitted)
			}
		}
	}
	return ""
}

// siblingAdvice names another omitted file in the same subdirectory, which a script may silently do without.
func siblingAdvice(origin *weirv1.CodeOrigin, missing *weirv1.OmittedPath) string {
	dir := path.Dir(missing.Path)
	if dir == "." || (missing.Reason != Ignored && missing.Reason != TooLarge) || path.Ext(missing.Path) == ".py" {
		return ""
	}
	for _, other := range origin.GetOmitted() {
		if other != missing && path.Dir(other.Path) == dir && path.Base(other.Path) != "__pycache__" {
			return "; " + other.Path + " is missing too, so pass all of " + dir
		}
	}
	return ""
}

// missingFiles returns the paths in an error about a missing file. Those of the task are relative to its code.
func missingFiles(line string) (files []string) {
	if !missingFile.MatchString(line) || missingModule.MatchString(line) {
		return nil
	}
	for _, match := range append(quotedText.FindAllStringSubmatch(line, -1), unquotedPath.FindAllStringSubmatch(line, -1)...) {
		file := path.Clean(match[1] + match[2])
		if inTask := taskPath.FindStringSubmatch(file); inTask != nil {
			file = strings.TrimPrefix("../"+inTask[1], "../work/")
		}
		files = append(files, file)
	}
	return files
}

// missingModulePath returns the module that an import error names, such as lab/_version, or "".
func missingModulePath(line string) string {
	var module string
	if match := missingModule.FindStringSubmatch(line); match != nil {
		module = match[1]
	} else if match := missingName.FindStringSubmatch(line); match != nil {
		module = match[2] + "." + match[1]
	}
	return strings.ReplaceAll(module, ".", "/")
}

// holdsFile reports whether an omitted path is or contains one of the files. A script in a subdirectory may name them
// relative to the root of its repository.
func holdsFile(omitted string, files []string) bool {
	for _, file := range files {
		if strings.HasPrefix(file+"/", omitted+"/") || strings.HasPrefix(file+"/", fromRoot(omitted)+"/") {
			return true
		}
	}
	return false
}

func holdsModule(omitted, module string) bool {
	dir, name := path.Split(fromRoot(omitted))
	if extension := path.Ext(name); extension == ".py" || extension == ".so" {
		name, _, _ = strings.Cut(name, ".")
	}
	return module != "" && (dir+name == module || dir+name == "src/"+module)
}

func fromRoot(omitted string) string { return strings.ReplaceAll(omitted, "../", "") }
