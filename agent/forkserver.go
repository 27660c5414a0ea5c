package agent

import (
	"context"

	"github.com/weir-ml/weir/agent/internal/process"
	"github.com/weir-ml/weir/internal/plugin"
)

// startForkServer opens the fork server, which has PyTorch imported so that the workers' programs start quickly. Its
// process starts on the first request, and exits when it has been idle for a while or when stop is called. On any
// failure, workers start their programs themselves.
func (r *runner) startForkServer() (stop func()) {
	if _, isLocal := r.launcher.(process.Local); !isLocal {
		return func() {} // fake processes do not use it
	}
	source, err := plugin.PythonPackage()
	if err != nil {
		return func() {}
	}
	packagePath := source.Path()
	if r.users != nil { // Per-run users cannot read this process's files.
		if packagePath, err = r.python.ensure(r.cfg.Directory); err != nil {
			return func() {}
		}
	}
	parent, err := plugin.OpenForkServer(plugin.ForkServerConfig{
		Dir: r.cfg.Directory, Command: []string{plugin.Interpreter(), "-m", "weir.training.parent"},
		Environment: plugin.Environment(r.cfg.Environment, packagePath, plugin.Capability()), Logger: r.logger,
	})
	if err != nil {
		r.logger.Debug("fork server unavailable; each worker starts its own model process", "error", err)
		_ = source.Close() // it has no readers
		return func() {}
	}
	r.forkServer = parent
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { // exits when stop is called
		parent.Run(ctx)
		close(done)
	}()
	return func() {
		cancel()
		<-done
		_ = source.Close() // it has no readers left
	}
}
