package workdir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/rankfiles"
)

// argument is a value as a command receives it: a string is unchanged, and anything else is JSON. Package workflow
// converts small values, but sees only a reference to a large value, which therefore still has its JSON type when it is
// read from the blob store.
type argument string

func (a *argument) UnmarshalJSON(value []byte) error {
	if value[0] == '"' {
		return json.Unmarshal(value, (*string)(a))
	}
	*a = argument(value)
	return nil
}

// commandSettings are the fields of workflow.CommandConfig that an agent needs.
type commandSettings struct {
	Command     []argument          `json:"command"`
	Environment map[string]argument `json:"environment"`
	ValueFiles  map[string]argument `json:"value_files"`
	Links       map[string]argument `json:"links"`
	Files       map[string]string   `json:"files"`
	RankFiles   rankfiles.Policy    `json:"rank_files"`
}

// writeValueFiles writes the values of the setting value_files to the work directory.
func (w *Dir) writeValueFiles(values map[string]argument, paths *rewriter) error {
	if len(values) == 0 {
		return nil
	}
	if w.Cwd == "" {
		return InvalidCommandError{errors.New("value_files: requires a private work directory; set 'own_folders' in the API request that submits the run")}
	}
	root, err := os.OpenRoot(w.Cwd)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if _, err := root.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
			return InvalidCommandError{fmt.Errorf("value_files: the command's code already has a file %s; choose another name", name)}
		}
		content, err := paths.rewrite(string(values[name]))
		if err == nil {
			err = root.WriteFile(name, []byte(content), 0o644)
		}
		if err != nil {
			return fmt.Errorf("value_files: %w", err)
		}
	}
	return nil
}

// maxFunctionArguments is the size up to which the arguments of a Python function stay on its command line, where the
// process list shows them. It is far below the limits of Linux and macOS.
const maxFunctionArguments = 32 << 10

// spillArguments moves the arguments of a Python function (python3 -m weir FILE:NAME ...) to a file if a command line
// cannot hold them. The Python package reads "@PATH" as a JSON list of arguments.
func (w *Dir) spillArguments(command []string) ([]string, error) {
	const head = 4
	if len(command) <= head || command[1] != "-m" || command[2] != "weir" || !strings.Contains(command[3], ":") {
		return command, nil
	}
	size, hasNUL := 0, false
	for _, word := range command[head:] {
		size, hasNUL = size+len(word), hasNUL || strings.Contains(word, "\x00")
	}
	if size <= maxFunctionArguments && !hasNUL {
		return command, nil
	}
	content, err := json.Marshal(command[head:])
	if err != nil {
		return nil, err
	}
	path := filepath.Join(w.Path, "arguments.json")
	return append(command[:head:head], "@"+path), os.WriteFile(path, content, 0o600)
}

// InvalidCommandError is an error in the settings of a command. Every attempt on any node would fail in the same way.
type InvalidCommandError struct{ error }

// ExplainStartError replaces the error for a command line that is too long by one that names the value and the fix.
func ExplainStartError(launch process.Launch, err error) error {
	if !errors.Is(err, syscall.E2BIG) {
		return err
	}
	setting, size := "", 0
	for i, word := range launch.Arguments {
		if len(word) > size {
			setting, size = fmt.Sprintf("command[%d]", i), len(word)
		}
	}
	for _, variable := range launch.Environment {
		if name, value, _ := strings.Cut(variable, "="); len(value) > size {
			setting, size = "environment."+name, len(value)
		}
	}
	return InvalidCommandError{fmt.Errorf("%s: %d KiB exceeds the system's size limit for arguments and environment variables; pass the value as a file, with "+
		`value_files: {value.json: "${steps.STEP.OUTPUT}"}`, setting, size>>10)}
}
