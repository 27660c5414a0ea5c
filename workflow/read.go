package workflow

import (
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
)

// readSetting describes a dataloader.ReadOptions.
var readSetting = Setting{
	Name: "read", Since: edition.SniffedFiles, Optional: true,
	Doc: "Parsing options for CSV and .xlsx files. Options that are not set are inferred from the start of each file, and the step reports what it inferred.",
	Type: objectOf(
		Setting{Name: "decimal", Type: oneOf(".", ","), Doc: `Decimal mark. "," reads 1.234,5 and "." reads 1,234.5 as 1234.5. Columns of text are not changed.`},
		Setting{Name: "thousands", Type: oneOf(".", ","), Doc: "Thousands separator. Setting it to a period makes the comma the decimal mark, and vice versa. Spaces and apostrophes are always accepted."},
		Setting{Name: "separator", Type: oneOf(dataloader.Separators()...), Doc: "Character between the fields of a CSV file."},
		Setting{Name: "skip_rows", Type: Type{Kind: Integer, Range: between(0, 1<<20)}, Doc: "Number of lines above the header, including empty ones."},
		Setting{Name: "sheet", Type: Type{Kind: Text}, Doc: "Sheet of an .xlsx file. The default is the first visible one with content."},
	),
}
