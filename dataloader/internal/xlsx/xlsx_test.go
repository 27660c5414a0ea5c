package xlsx

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"
)

func TestSharedStringsCannotMultiplyBeyondTheLimit(t *testing.T) {
	for columns, wantErr := range map[int]bool{10: false, 10_000: true} {
		book := excelize.NewFile()
		row := slices.Repeat([]string{"short"}, columns)
		row[0] = strings.Repeat("x", 32_000)
		if err := book.SetSheetRow("Sheet1", "A1", &row); err != nil {
			t.Fatal(err)
		}
		file, err := book.WriteToBuffer()
		if err != nil {
			t.Fatal(err)
		}
		_, err = Open(bytes.NewReader(file.Bytes()), int64(file.Len()), "")
		if (err != nil) != wantErr || wantErr && !strings.Contains(err.Error(), "a row of the workbook could expand") {
			t.Errorf("%d columns: %v", columns, err)
		}
	}
}
