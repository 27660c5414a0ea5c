package dataloader

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/dialect"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
)

// This file finds the row of totals that spreadsheets and reports put below the records.

var totalCaptions = []string{"total", "totals", "grand total", "sum", "summe", "gesamt", "totale"}

// isTotal reports whether a record starts with the caption of a row of sums.
func isTotal(fields []string) bool {
	caption := strings.Trim(cmp.Or(fields...), " :")
	return slices.ContainsFunc(totalCaptions, func(total string) bool { return len(total) == len(caption) && strings.EqualFold(total, caption) })
}

// mayEndInTotals reports whether a file is worth the full pass of findTotals. The end of plain text shows that. Sheets and
// small compressed files are always read, and large compressed files never.
func mayEndInTotals(in *input, r tabular.Reader, format string) bool {
	size := in.file.Size()
	switch {
	case csvReaderOf(r) == nil || size < 0:
		return false
	case format == formatXLSX:
		return true
	case in.innerFormat != "":
		return size <= sampleBytes
	}
	tail := make([]byte, min(size, sampleBytes))
	n, _ := in.file.ReadAt(tail, size-int64(len(tail))) // The full pass reports a file that cannot be read.
	if size <= sampleBytes && (bytes.HasPrefix(tail, gzipMagic) || bytes.HasPrefix(tail, zstdMagic)) {
		return true
	}
	text := strings.ReplaceAll(string(tail[:n]), "\x00", "") // This makes the captions readable in UTF-16.
	text = strings.TrimRight(text, dialect.Separators+"\" \r\n")
	last := text[strings.LastIndexAny(text, "\r\n")+1:]
	last = strings.TrimLeft(last, dialect.Separators+"\" ")
	end := strings.IndexAny(last, dialect.Separators+`"`)
	return end > 0 && isTotal([]string{last[:end]})
}

// columnSum adds up the numbers of a column.
type columnSum struct {
	sum        float64
	numNonZero int
}

// isSum reports whether a number is the sum of several values, apart from the rounding of displayed numbers.
func (c columnSum) isSum(x float64) bool {
	const tolerance = 1e-3
	return c.numNonZero > 1 && x != 0 && math.Abs(x-c.sum) <= tolerance*math.Abs(x)
}

// findTotals returns the line of a file's last record if only that record has a caption such as Total, and one of its numbers
// is the sum of its column. Otherwise it returns 0.
func (s *fileSample) findTotals(ctx context.Context, open Opener, path string, options FileOptions) (line int, err error) {
	options.Constants = nil
	in, err := openInput(ctx, open, File{Path: path, Options: &options}, tabular.Rules{Edition: edition.Newest, GivenHeader: s.Header})
	if err != nil {
		return 0, err
	}
	defer in.close()
	r, err := in.newReader()
	lines := csvReaderOf(r)
	if lines == nil {
		return 0, err
	}
	sums := make([]columnSum, len(lines.Header))
	for ctx.Err() == nil {
		fields, err := r.ReadStrings()
		switch {
		case errors.Is(err, io.EOF):
			if line > 0 {
				s.log.add("%s: line %d holds the totals of the rows above it, and is not read as a record", s.name, line)
			}
			return line, nil
		case line == 0 && errors.As(err, new(*tabular.RecordError)):
			continue
		case err != nil:
			return 0, nil // The full pass reports the error.
		case !slices.ContainsFunc(fields, tabular.IsNonBlank):
			continue
		case line > 0:
			return 0, nil
		}
		hasCaption := isTotal(fields)
		for i, field := range fields {
			x, err := lines.Number(field)
			switch {
			case err != nil || x == 0:
			case !hasCaption:
				sums[i].sum += float64(x)
				sums[i].numNonZero++
			case sums[i].isSum(float64(x)):
				line = lines.Line()
			}
		}
		if hasCaption && line == 0 {
			return 0, nil
		}
	}
	return 0, context.Cause(ctx)
}
