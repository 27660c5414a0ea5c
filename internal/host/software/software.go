// Package software describes what a node has installed for a step: the Python interpreter with its packages, and the
// program. Agents collect a Record, the step cache compares its digest, and the leader reads it back for display. The
// package starts no process. Start with Candidates, Script and Parse.
package software

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"regexp"
	"strings"

	"github.com/weir-ml/weir/internal/blob/cas"
)

// Script is the Python program whose output Parse reads.
//
//go:embed packages.py
var Script string

// Command returns the command that runs Script. withCode adds Record.Code, which takes longer.
func Command(interpreter string, withCode bool) []string {
	if withCode {
		return []string{interpreter, "-c", Script, "code"}
	}
	return []string{interpreter, "-c", Script}
}

// MaxBytes bounds the output of Script, and a stored record.
const MaxBytes = 4 << 20

// Editable is the version suffix of a package that is imported from its source directory. Its code can change while its
// version stays the same.
const Editable = " (editable)"

// Record is the software of a step. Its JSON is stored as an object, whose digest identifies it.
type Record struct {
	// Python is the implementation and version, such as "CPython 3.12.1"; empty if there is no interpreter.
	Python string `json:"python,omitempty"`
	// Packages maps normalized package names (PEP 503) to versions.
	Packages map[string]string `json:"packages,omitempty"`
	// Program is the SHA-256 of the step's program, if that is not Python itself and the step uses the cache.
	Program string `json:"program,omitempty"`
	// Code is a digest of the files of the packages and of the modules on the PYTHONPATH, if the step uses the cache.
	Code string `json:"code,omitempty"`
	// Executable is the path of the interpreter. It is not stored, so that equal installations match at any path.
	Executable string `json:"-"`
}

// Encode returns the stored form of a record. The encoding is deterministic.
func (r Record) Encode() []byte {
	content, _ := json.Marshal(r) // Strings always marshal, and keys are sorted.
	return content
}

// Load reads a stored record.
func Load(ctx context.Context, objects cas.Store, digest string) (r Record, err error) {
	content, err := objects.Get(ctx, digest, MaxBytes)
	if err == nil {
		err = json.Unmarshal(content, &r)
	}
	return r, err
}

var separatorPattern = regexp.MustCompile(`[-_.]+`)

// Parse reads the output of Script. It ignores other lines, such as the output of a sitecustomize module.
func Parse(output string) (Record, error) {
	r := Record{Packages: make(map[string]string)}
	for line := range strings.Lines(output) {
		fields := strings.Split(strings.TrimRight(line, "\r\n"), "\t")
		switch {
		case len(fields) < 2 || fields[0] != "weir-software":
		case fields[1] == "python" && len(fields) >= 5:
			r.Python = strings.NewReplacer("cpython", "CPython", "pypy", "PyPy").Replace(fields[2]) + " " + fields[3]
			r.Executable = fields[4]
		case fields[1] == "package" && len(fields) == 5:
			name := separatorPattern.ReplaceAllString(strings.ToLower(fields[2]), "-")
			if _, shadowed := r.Packages[name]; name != "" && !shadowed { // Python imports the first one on its path.
				r.Packages[name] = fields[3] + origin(fields[4])
			}
		case fields[1] == "code" && len(fields) == 3:
			r.Code = fields[2]
		case fields[1] == "end" && r.Python != "":
			return r, nil
		}
	}
	return Record{}, errors.New("the list of packages is incomplete")
}

// origin returns a version suffix that distinguishes builds of one version, given the package's direct_url.json (PEP
// 610).
func origin(directURL string) string {
	var from struct {
		Directory struct {
			Editable bool `json:"editable"`
		} `json:"dir_info"`
		VCS struct {
			Commit string `json:"commit_id"`
		} `json:"vcs_info"`
		Archive struct {
			Hash string `json:"hash"`
		} `json:"archive_info"`
	}
	_ = json.Unmarshal([]byte(directURL), &from) // A package from an index has no such file.
	const digits = 12
	_, hash, _ := strings.Cut(from.Archive.Hash, "=")
	switch {
	case from.Directory.Editable:
		return Editable
	case from.VCS.Commit != "":
		return " (commit " + from.VCS.Commit[:min(len(from.VCS.Commit), digits)] + ")"
	case hash != "":
		return " (archive " + hash[:min(len(hash), digits)] + ")"
	}
	return ""
}

var pythonName = regexp.MustCompile(`(^|/)(python|pypy)[0-9.]*t?$`)

// IsPython reports whether a program name or path is that of a Python interpreter.
func IsPython(program string) bool { return pythonName.MatchString(program) }

// Candidates returns the interpreters that a shell command or script mentions, in order: in its "#!" line, as a word, or
// by the activation script of a virtual environment.
func Candidates(script string) (programs []string) {
	for line := range strings.Lines(script) {
		line = strings.TrimSpace(strings.TrimPrefix(line, "#!"))
		if strings.HasPrefix(line, "#") {
			continue
		}
		for word := range strings.FieldsFuncSeq(line, func(r rune) bool { return strings.ContainsRune(" \t;|&()\"'`=", r) }) {
			if environment, ok := strings.CutSuffix(word, "/bin/activate"); ok {
				word = environment + "/bin/python"
			}
			if IsPython(word) {
				programs = append(programs, word)
			}
		}
	}
	return programs
}
