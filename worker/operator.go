package worker

import (
	"context"
	"errors"
	"log/slog"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/dataloader/cache"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/blob"
)

// Step is the input of an operator.
type Step struct {
	// Spec holds the operator's settings as JSON (package workflow has a type for each), the seed and the input files.
	Spec  *weirv1.TaskSpec
	Store blob.Store
	// Files opens the files that Spec names. If it is nil, one is created from Store and Spec.
	Files  *source.Files
	Logger *slog.Logger
	// Cache holds decoded datasets. If it is nil, each process keeps its own copy in memory.
	Cache *cache.Folder
	// Notes collects warnings for the user. If it is nil, they are discarded.
	Notes *Notes
}

// Operator runs a step in this process and returns its outputs, which must marshal to JSON. It wraps errors that a
// retry would repeat with Permanent.
type Operator func(ctx context.Context, step Step) (outputs map[string]any, err error)

// Permanent marks err as an error that a retry would repeat, such as invalid data or an impossible shape.
func Permanent(err error) error { return permanentError{err} }

// IsPermanent reports whether any error in err's chain was marked by Permanent.
func IsPermanent(err error) bool {
	var p permanentError
	return errors.As(err, &p)
}

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }
