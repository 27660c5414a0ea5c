// Package pyenv resolves Python requirements into a lock, and builds the virtual environment of a lock once per machine.
//
// Both are done by uv, which python/weir/requirements.py drives for this package and for the Python client. Both can run
// the build scripts of packages, so a coordinator must never call them. Start with Resolve and Cache.
//
// A lock is a JSON object that is identified by its digest:
//
//	format        1, or 2 with wheels
//	python        version of the interpreter, such as "3.12"; absent for the node's own
//	preinstalled  packages that come from the node's interpreter, whose other packages are then visible too
//	requirements  a requirements file that pins every package, with hashes and with markers for all platforms
//	pylock        a pylock.toml file (PEP 751), instead of requirements
//	wheels        local wheels in Base64, by the file names that requirements or pylock use
package pyenv

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/python"
)

// MaxLockBytes bounds a lock.
const MaxLockBytes = 16 << 20

// Resolve returns the lock of an environment, and warnings for the user. Its paths are relative to dir. The error of a
// conflict has the resolver's explanation.
func Resolve(ctx context.Context, interpreter, dir string, environment *weirv1.PythonEnvironment) (lock []byte, warnings []string, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return nil, nil, err
	}
	command := script(ctx, interpreter, nil)
	command.Stderr = os.Stderr // only for a crash of the script
	r, err := call(command, nil, map[string]any{"directory": dir, "environment": environment})
	if len(r.Lock) > MaxLockBytes {
		return nil, nil, fmt.Errorf("the lock is larger than %d MiB; remove unused requirements", MaxLockBytes>>20)
	}
	return []byte(r.Lock), r.Warnings, cmp.Or(context.Cause(ctx), err)
}

// script returns the command that runs requirements.py as a user, which may be nil.
func script(ctx context.Context, interpreter string, user *uid.User) *exec.Cmd {
	source, _ := python.Weir.ReadFile("weir/requirements.py") // It is embedded.
	// With -c, the working directory is on the import path, where a file could replace a standard module.
	command := exec.CommandContext(ctx, user.LookPath(interpreter), "-c", "import sys; sys.path[:] = filter(None, sys.path); exec(sys.argv[1])", string(source))
	command.SysProcAttr = user.Attributes(&syscall.SysProcAttr{Setpgid: true})
	command.Cancel = func() error { return syscall.Kill(-command.Process.Pid, syscall.SIGKILL) } // uv too
	command.WaitDelay = time.Second
	return command
}

// response is the output of requirements.py.
type response struct {
	Lock, Error string
	Warnings    []string
}

// call runs a command returned by script with one request.
func call(command *exec.Cmd, user *uid.User, request map[string]any) (r response, err error) {
	binary, _ := os.Executable() // uv may be elsewhere.
	request["programs"] = []string{filepath.Dir(binary)}
	input, err := json.Marshal(request)
	if err != nil {
		return r, err
	}
	var output bytes.Buffer
	command.Stdin, command.Stdout = bytes.NewReader(input), &output
	if err := user.Sandbox().Start(command); err != nil {
		// Not wrapped: callers would take a missing interpreter for a missing file of the user.
		return r, fmt.Errorf("start %s: %s; install Python 3.10 or newer, or set WEIR_PYTHON", command.Args[0], err.Error())
	}
	if err := command.Wait(); err != nil {
		return r, fmt.Errorf("%s: %w", command.Args[0], err)
	}
	last := output.Bytes()[bytes.LastIndexByte(output.Bytes(), '\n')+1:] // A sitecustomize module may print too.
	if err := json.Unmarshal(last, &r); err != nil {
		return r, fmt.Errorf("%s: unexpected output: %w", command.Args[0], err)
	}
	if r.Error != "" {
		return r, errors.New(r.Error)
	}
	return r, nil
}

// Venv is the directory of a virtual environment. The empty Venv stands for the node's own interpreter, and changes
// nothing.
type Venv string

// Python returns the path of the environment's interpreter.
func (v Venv) Python() string { return filepath.Join(string(v), "bin", "python") }

// Activate returns a copy of a program's variables in which the environment comes first on the PATH.
func (v Venv) Activate(variables []string) []string {
	if v == "" {
		return variables
	}
	var activated []string
	path := "/usr/local/bin:/usr/bin:/bin"
	for _, variable := range variables {
		switch name, value, _ := strings.Cut(variable, "="); name {
		case "PATH":
			path = value
		case "VIRTUAL_ENV", "PYTHONHOME":
		default:
			activated = append(activated, variable)
		}
	}
	return append(activated, "VIRTUAL_ENV="+string(v), "PATH="+filepath.Dir(v.Python())+string(os.PathListSeparator)+path)
}

// Command returns a command whose program comes from the environment, if that has one of this name. The node's own
// interpreter is replaced too.
func (v Venv) Command(command []string, interpreter string) []string {
	if v == "" {
		return command
	}
	program := filepath.Join(string(v), "bin", command[0])
	if command[0] == interpreter {
		program = v.Python()
	} else if _, err := os.Stat(program); err != nil || strings.Contains(command[0], "/") {
		return command
	}
	return append([]string{program}, command[1:]...)
}
