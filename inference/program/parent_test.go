package program_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"
	"testing"

	"github.com/weir-ml/weir/internal/plugin"
)

// parent is a fork server with PyTorch imported, shared by all tests. TestMain stops it.
var parent struct {
	once    sync.Once
	address string
	end     func()
}

// openParent returns the address of the fork server, or "" on a platform without one.
func openParent(t *testing.T, interpreter string) (address string) {
	t.Helper()
	parent.once.Do(func() {
		source, err := plugin.PythonPackage()
		if err != nil {
			t.Fatal(err)
		}
		dir, err := os.MkdirTemp("", "weir-parent-")
		if err != nil {
			t.Fatal(err)
		}
		server, err := plugin.OpenForkServer(plugin.ForkServerConfig{
			Dir: dir, Command: []string{interpreter, "-m", "weir.training.parent"},
			Environment: plugin.Environment(os.Environ(), source.Path(), plugin.Capability()),
			Logger:      slog.New(slog.NewTextHandler(os.Stderr, nil)),
		})
		end := func() { _ = errors.Join(source.Close(), os.RemoveAll(dir)) } // Best-effort cleanup.
		if errors.Is(err, errors.ErrUnsupported) {
			end()
			return
		} else if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		running.Go(func() { server.Run(ctx) })
		parent.address = server.Address()
		parent.end = func() {
			cancel()
			running.Wait()
			end()
		}
	})
	return parent.address
}
