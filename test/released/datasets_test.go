package released

import (
	"path/filepath"
	"testing"

	"github.com/weir-ml/weir/test/released/records"
)

func TestDatasetsKeepTheirRecords(t *testing.T) {
	for _, r := range openRecordings[recordedEdition](t, datasetsDir) {
		for name, dataset := range r.index.Datasets {
			t.Run(r.name+"/"+name, func(t *testing.T) {
				got, err := records.Read(t.Context(), dataset.Description, filepath.Join(sourcesDir, "data"))
				check(t, err)
				if len(got) != len(dataset.Records) {
					t.Fatalf("there are %d records; release %s read %d", len(got), r.index.Release, len(dataset.Records))
				}
				for i, want := range dataset.Records {
					if got[i] != want {
						t.Errorf("record %d is\n%s\nrelease %s read\n%s", i, got[i], r.index.Release, want)
					}
				}
			})
		}
	}
}
