package worker

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/kernel/raw"
)

// storeSnapshot stores a directory with the inputs of the step, from which 'weir run debug --at' computes it on another
// machine. It does not run the step, which may fail. python/weir/_task/debugging.py lists the files.
func (e *examiner) storeSnapshot(ctx context.Context) (cas.Ref, error) {
	object := cas.New(e.cfg.Store).Writer(ctx)
	archive := tar.NewWriter(object)
	if err := addToSnapshot(archive, "parameters", raw.Bytes(e.parameters)); err != nil {
		return cas.Ref{}, err
	}
	if e.pool != nil { // A custom loop loads its own batch, and its state is among the parameters.
		if err := e.addRequests(archive); err != nil {
			return cas.Ref{}, err
		}
	}
	if err := archive.Close(); err != nil {
		return cas.Ref{}, err
	}
	return object.Close()
}

// addRequests adds the requests that build a module, and that compute each replica of the step.
func (e *examiner) addRequests(archive *tar.Writer) error {
	p := <-e.pool.idle
	defer func() { e.pool.idle <- p }()
	join, err := p.EncodeJoin(e.pool.findings)
	if err != nil {
		return err
	}
	if err := errors.Join(addToSnapshot(archive, "describe.json", join), addToSnapshot(archive, "base", p.Base())); err != nil {
		return err
	}
	for index := range e.plan.Replicas {
		r, err := e.selectReplica(index, nil)
		if err != nil {
			return err
		}
		if err := e.probe.loadReplica(r, e.version); err != nil {
			return err
		}
		if r.current.batch.Rows == 0 {
			continue
		}
		request, memory, err := p.EncodeGradient(e.pool.batchOf(r, e.version))
		if err != nil {
			return err
		}
		name := fmt.Sprintf("batch-%d", index)
		if err := errors.Join(addToSnapshot(archive, name+".json", request), addToSnapshot(archive, name, memory)); err != nil {
			return err
		}
	}
	return nil
}

func addToSnapshot(archive *tar.Writer, name string, content []byte) error {
	if err := archive.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o600, Size: int64(len(content))}); err != nil {
		return err
	}
	_, err := archive.Write(content)
	return err
}
