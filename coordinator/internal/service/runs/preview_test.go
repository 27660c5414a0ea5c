package runs

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
)

// previewOf stores a file and returns its preview.
func previewOf(t *testing.T, name, content string) (*weirv1.PreviewTableResponse, error) {
	t.Helper()
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := cas.New(store).PutFile(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	return previewTable(t.Context(), store, file)
}

func TestPreviewKeepsValuesAsWritten(t *testing.T) {
	got, err := previewOf(t, "a.tsv", "zip\tnote\n007\ta, b\n1.10\tx"+strings.Repeat("é", 500)+"\n")
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(got.Columns, []string{"zip", "note"}) || len(got.Records) != 2 || got.MoreRecords {
		t.Fatalf("preview is %v", got)
	}
	for i, want := range [][]string{{"007", "a, b"}, {"1.10", "x" + strings.Repeat("é", 99) + "…"}} {
		if !slices.Equal(got.Records[i].Values, want) {
			t.Errorf("record %d is %q, want %q", i, got.Records[i].Values, want)
		}
	}
}

func TestPreviewIsBounded(t *testing.T) {
	var header []string
	for i := range 150 {
		header = append(header, "c"+strings.Repeat("x", i))
	}
	table := func(value string, records int) string {
		return strings.Join(header, ",") + "\n" + strings.Repeat(strings.Repeat(value+",", 149)+value+"\n", records)
	}
	got, err := previewOf(t, "wide.csv", table("1", 1000))
	if err != nil || len(got.Records) != maxPreviewRecords || !got.MoreRecords || len(got.Columns) != maxPreviewColumns || got.TotalColumns != 150 {
		t.Errorf("%d records and %d of %d columns, %v", len(got.GetRecords()), len(got.GetColumns()), got.GetTotalColumns(), err)
	}
	got, err = previewOf(t, "long.csv", table(strings.Repeat("v", 200), 60))
	if err != nil || len(got.Records) >= 60 || !got.MoreRecords {
		t.Errorf("%d records of long values, %v", len(got.GetRecords()), err)
	}
}

func TestPreviewRejectsADamagedFile(t *testing.T) {
	if got, err := previewOf(t, "a.parquet", "PAR1 truncated"); err == nil {
		t.Errorf("preview is %v, want an error", got)
	}
}
