package operator_test

import (
	"io/fs"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/worker/internal/operator"
)

func TestRefusalOfABucketIsNotRetried(t *testing.T) {
	for cause, want := range map[error]bool{blob.ErrRefused: true, blob.ErrUnavailable: false} {
		err := operator.DataError(&fs.PathError{Op: "open", Path: "s3://data/a.csv", Err: cause})
		if got := operator.IsPermanent(err); got != want {
			t.Errorf("%v: permanent is %v, want %v", err, got, want)
		}
	}
}
