package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/agent/internal/taskenv"
	"github.com/weir-ml/weir/agent/internal/workdir"
	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/uid"
	"github.com/weir-ml/weir/internal/host/workingcopy"
	"github.com/weir-ml/weir/internal/wait"
)

// importInterval is how often the imports of a task are read. An edit within this time after an import counts as imported.
const importInterval = 500 * time.Millisecond

// importWatch adds the working copies that a task imports to its statuses. A nil *importWatch watches nothing.
type importWatch struct {
	report  *os.File
	user    *uid.User
	library string // the directory of the Python package; empty for a worker, which configures its own programs
	redact  func(string) string
	numRead int
	// searches depends on the same sitecustomize module.
	searches *searchWatch

	mu       sync.Mutex // guards the following fields, and orders the calls of onStatus
	onStatus func(*weirv1.TaskStatus)
	last     *weirv1.TaskStatus
	copies   []*weirv1.WorkingCopy
}

// importsUpload reports whether a task imports editable packages from its uploaded code.
func importsUpload(spec *weirv1.TaskSpec) bool {
	return spec.GetFolder() != nil && spec.GetJob() == nil
}

// withUploadedImports returns the environment in which Python imports editable packages from the directory code.
func withUploadedImports(environment []string, library, code string) []string {
	startup := filepath.Join(library, "weir", "startup")
	if !slices.Contains(filepath.SplitList(taskenv.Lookup(environment, taskenv.PythonPath)), startup) {
		environment = taskenv.WithFirstPythonPath(environment, startup)
	}
	return append(environment, workingcopy.CodeVariable+"="+code)
}

// prepareImportWatch creates the report file of a task that may run the user's code. The caller closes the result.
func (r *runner) prepareImportWatch(spec *weirv1.TaskSpec, w *workdir.Dir, redact func(string) string) (_ *importWatch, err error) {
	if !importsUpload(spec) || w.Path == "" {
		return nil, nil
	}
	i := &importWatch{user: w.User, redact: redact}
	if w.Cwd != "" {
		if i.library, err = r.python.ensure(r.cfg.Directory); err != nil {
			return nil, err
		}
	}
	if i.report, err = os.OpenFile(filepath.Join(w.Path, "working-copies"), os.O_RDONLY|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
		return nil, fmt.Errorf("create the file for the task's imports: %w", err)
	}
	if i.searches, err = prepareSearchWatch(spec, w); err != nil {
		return i, err
	}
	return i, w.User.Chown(i.report.Name())
}

// addTo adds the variables of the watch to a launch. It must follow checkSoftware, whose digest covers PYTHONPATH.
func (i *importWatch) addTo(launch *process.Launch) {
	if i == nil {
		return
	}
	launch.Environment = append(launch.Environment, workingcopy.ReportVariable+"="+i.report.Name())
	i.searches.addTo(launch)
	if i.library != "" {
		launch.Environment = withUploadedImports(launch.Environment, i.library, launch.Spec.GetDirectory())
	}
}

// wrapStatus returns a replacement for onStatus that adds the working copies.
func (i *importWatch) wrapStatus(onStatus func(*weirv1.TaskStatus)) func(*weirv1.TaskStatus) {
	if i == nil {
		return onStatus
	}
	i.onStatus = onStatus
	return func(status *weirv1.TaskStatus) {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.last = status
		i.send()
	}
}

// send reports the last status with all working copies. The caller holds i.mu.
func (i *importWatch) send() {
	status := proto.CloneOf(i.last)
	status.WorkingCopies = slices.Clone(i.copies)
	i.onStatus(status)
}

// start follows the report of a task whose first status has been sent. stop reads it once more.
func (i *importWatch) start() (stop func()) {
	if i == nil {
		return func() {}
	}
	return background(context.Background(), func(ctx context.Context) {
		for wait.Sleep(ctx, importInterval) {
			i.read()
		}
		i.read()
	})
}

func (i *importWatch) read() {
	imports := workingcopy.Read(i.report)
	if len(imports) <= i.numRead {
		return
	}
	var added []*weirv1.WorkingCopy
	for _, found := range imports[i.numRead:] {
		c := &weirv1.WorkingCopy{Module: i.redact(found.Module), Path: i.redact(found.Path)}
		_ = i.user.Do(func() error { // After an error, the fingerprint is unknown.
			c.Fingerprint = workingcopy.Fingerprint(found.Path)
			return nil
		})
		added = append(added, c)
	}
	i.numRead = len(imports)
	i.mu.Lock()
	defer i.mu.Unlock()
	i.copies = append(i.copies, added...)
	i.send()
}

// confirmData reports whether a command that has succeeded had the data that it searched for. Otherwise it makes exit a failure.
func (i *importWatch) confirmData(exit *weirv1.Exit) bool {
	if i == nil {
		return true
	}
	err := i.searches.check()
	if err != nil {
		exit.Message, exit.Permanent = err.Error(), true
	}
	return err == nil
}

func (i *importWatch) close() {
	if i != nil {
		i.searches.close()
		_ = i.report.Close() // It was only read.
	}
}
