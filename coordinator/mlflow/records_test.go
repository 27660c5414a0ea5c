package mlflow

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/internal/blob"
)

// One record over the read limit would make listing all records fail.
func TestOversizedRecordIsRejected(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	write := func(key string) error {
		_, err := newRecords[experiment](store, "e/").update(t.Context(), "1", func(e *experiment) (*experiment, error) {
			if e == nil {
				e = &experiment{Names: []string{"fraud"}}
			}
			e.Tags = addPairs(e.Tags, []pair{{key, strings.Repeat("x", maxRecordBytes/2)}})
			return e, nil
		})
		return err
	}
	if err := write("a"); err != nil {
		t.Fatal(err)
	}
	if err := write("b"); err == nil || toAPIError(err).Code != codeInvalidValue {
		t.Errorf("a second large tag: %v", err)
	}
	if all, err := newRecords[experiment](store, "e/").all(t.Context()); err != nil || len(all["1"].Tags) != 1 {
		t.Errorf("the next leader finds %d experiments, %v", len(all), err)
	}
}
