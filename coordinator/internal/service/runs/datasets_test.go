package runs

import (
	"testing"

	"github.com/weir-ml/weir/dataloader"
)

func TestLargeStratifiedSplitsAreNotDecoded(t *testing.T) {
	files := []dataloader.File{{Bytes: 1 << 20, Records: maxAssignedRecords}, {Bytes: 1, Records: 1}}
	for _, stratify := range []bool{false, true} {
		data := dataloader.Dataset{Files: files, Records: 10, Selection: &dataloader.Selection{Stratify: stratify}}
		if err := checkDatasetSize("split.test", data); (err != nil) != stratify {
			t.Errorf("stratify %v: got %v", stratify, err)
		}
	}
}
