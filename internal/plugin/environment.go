package plugin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/host/pyenv"
	"github.com/weir-ml/weir/internal/host/sandbox"
	"github.com/weir-ml/weir/internal/host/uid"
)

// servingBuildTimeout keeps an unresponsive package index from tying up the load slots of a serving process.
const servingBuildTimeout = 20 * time.Minute

var errBuildTimeout = errors.New("the model's Python environment was not built within 20 minutes; check the node's access to the package index")

// OpenEnvironment returns the Python environment of a model's lock, for Config.Venv. It builds the environment if
// necessary, and logs the progress to stderr. Without a lock, it returns the zero Environment.
//
// A worker shares the environments of its team. A serving process does not know the team, so it passes an owner that
// belongs to only one team, such as the model's name.
func OpenEnvironment(ctx context.Context, lock []byte, owner string) (pyenv.Environment, error) {
	if lock == nil {
		return pyenv.Environment{}, nil
	}
	cache := pyenv.Cache{Dir: os.Getenv(pyenv.CacheVariable), Interpreter: Interpreter(), Variables: os.Environ()}
	if cache.Dir == "" { // This is the user's own machine.
		dir, err := os.UserCacheDir()
		if err != nil {
			return pyenv.Environment{}, fmt.Errorf("find a directory for Python environments: %w", err)
		}
		cache.Dir, cache.Variables = filepath.Join(dir, "weir", "environments"), pyenv.WithUserDownloads(cache.Variables)
	}
	if os.Getenv(pyenv.CacheVariable) != "" && os.Getenv(pyenv.OwnerVariable) == "" { // This is a serving process.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, servingBuildTimeout, errBuildTimeout)
		defer cancel()
	}
	box, err := sandbox.ForProgram()
	if err != nil {
		return pyenv.Environment{}, err
	}
	defer box.Close()
	environment, err := cache.Open(ctx, pyenv.Request{
		Digest: cas.Digest(lock), Fetch: func() ([]byte, error) { return lock, nil },
		User: uid.FromEnv().In(box), Owner: cmp.Or(os.Getenv(pyenv.OwnerVariable), "model "+owner), Output: os.Stderr,
	})
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
	}
	return environment, err
}
