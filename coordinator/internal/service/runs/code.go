package runs

import (
	"context"
	"io"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/code"
)

// codeTimeout bounds how long reading the code of runs can delay their comparison.
const codeTimeout = 5 * time.Second

// compareCode returns the commits and the code files in which runs differ.
func (c *call) compareCode(ctx context.Context, runs []*weirv1.Run, all bool) []*weirv1.ComparedSetting {
	ctx, cancel := context.WithTimeout(ctx, codeTimeout)
	defer cancel()
	return code.Compare(runs, all, workflow.IsLock, func(digest string) (io.Reader, error) { return cas.New(c.Blobs()).Open(ctx, digest) })
}
