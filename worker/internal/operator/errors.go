package operator

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/weir-ml/weir/checkpoint"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/program"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/bucket"
)

// Permanent marks err as an error that a retry would repeat, such as invalid data or an impossible shape.
func Permanent(err error) error { return permanentError{err} }

// IsPermanent reports whether any error in err's chain was marked by Permanent.
func IsPermanent(err error) bool {
	return errors.As(err, new(permanentError))
}

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// ProgramError marks an error in the user's program as permanent, because a retry would repeat it.
func ProgramError(err error) error {
	if _, ok := errors.AsType[*program.Fault](err); ok {
		return Permanent(err)
	}
	return err
}

// DataError marks an error from package dataloader as permanent, unless it is a cancellation or a possibly transient
// I/O error.
func DataError(err error) error {
	if err == nil {
		return nil
	}
	var failed *fs.PathError
	if errors.Is(err, bucket.ErrNoCredentials) { // The submitter had credentials, so it is the agent that lacks them.
		err = fmt.Errorf("%w of the agent that ran this step, and restart the agent", err)
	}
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return err
	case errors.Is(err, blob.ErrRefused):
		return Permanent(err)
	case errors.As(err, new(*dataloader.StoreError)):
		return err
	case errors.As(err, &failed) && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission):
		return err
	}
	return Permanent(err)
}

// CheckpointError marks a damaged or missing checkpoint or exported file as permanent: both are immutable, so a retry
// would fail again.
func CheckpointError(err error) error {
	if errors.Is(err, checkpoint.ErrDamaged) || blob.IsLost(err) {
		return Permanent(reader.WithRemedy(err))
	}
	return err
}
