package client

import (
	"bytes"
	"context"
	"fmt"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/workflow"
)

// pythonLock is the lock of a Python environment, with its name in the run's code.
type pythonLock struct {
	name    string
	content []byte
}

// resolveLocks locks the Python environments of a workflow. base is the directory of the workflow file.
func resolveLocks(ctx context.Context, base string, w *workflow.Workflow, found *inputReport) (locks []pythonLock, err error) {
	for _, e := range w.Environments() {
		content, warnings, err := pyenv.Resolve(ctx, plugin.Interpreter(), base, e)
		if err != nil {
			return nil, fmt.Errorf("python: resolve %s: %w", workflow.DescribePython(e), err)
		}
		locks = append(locks, pythonLock{e.GetName(), content})
		found.warnings = append(found.warnings, warnings...)
	}
	return locks, nil
}

// storeLocks uploads the submission's locks and adds them to the code of its request.
func (u *uploader) storeLocks(ctx context.Context, s *Submission) error {
	for _, lock := range s.locks {
		u.total += int64(len(lock.content))
		ref, err := u.storeStream(ctx, bytes.NewReader(lock.content), "")
		if err != nil {
			return err
		}
		s.Request.Code = append(s.Request.Code, &weirv1.CodeFolder{Name: lock.name, Content: &weirv1.Content{Digest: ref.Digest, Bytes: uint64(ref.Bytes)}})
	}
	return nil
}
