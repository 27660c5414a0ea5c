package worker

import (
	"context"
	"fmt"
	"io"
	"path/filepath"

	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/nodefile"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/worker/internal/operator"
)

// ownDir returns the worker's directory. Programs own only its subdirectory with their code.
func (pool *processPool) ownDir() nodefile.Dir { return nodefile.Dir(filepath.Dir(pool.config.Dir)) }

// createBase takes the frozen tensors of a process as the base, unless the job inherits a base or its absence.
func (pool *processPool) createBase(ctx context.Context, p *program.Program) error {
	if !pool.config.SeparateBase {
		return nil
	}
	file, err := pool.ownDir().Create(ctx, func(w io.Writer) error { return p.WriteBase(ctx, w) })
	if err != nil {
		return fmt.Errorf("write the model's frozen weights to the node's disk: %w", err)
	}
	if file.Bytes > 0 {
		pool.base, pool.baseFile = model.Base{Digest: file.Digest, Bytes: file.Bytes}, file
	}
	return nil
}

// loadBase gives a process the node's copy of the base (PG10). Only the call for the first process may have to fetch it,
// so the later calls can be concurrent.
func (pool *processPool) loadBase(ctx context.Context, p *program.Program) error {
	if pool.base.Bytes == 0 {
		return nil
	}
	if pool.baseFile.Digest != pool.base.Digest {
		// Open checks that the task may read the base. The node's copy may be that of another team.
		content, err := cas.New(pool.store).Open(ctx, pool.base.Digest)
		if err != nil {
			return operator.CheckpointError(fmt.Errorf("read the model's frozen weights: %w", err))
		}
		if pool.baseFile, err = pool.ownDir().Fetch(ctx, pool.base.Digest, content); err != nil {
			return fmt.Errorf("download the model's frozen weights to the node's disk: %w", err)
		}
	}
	if pool.baseFile.Bytes != pool.base.Bytes {
		return Permanent(fmt.Errorf("the model's frozen weights have %d bytes, but its description specifies %d", pool.baseFile.Bytes, pool.base.Bytes))
	}
	return p.MapBase(pool.base, pool.baseFile.Path)
}
