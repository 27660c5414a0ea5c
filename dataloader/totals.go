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

	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// This file finds the rows of totals that spreadsheets and reports put below the records.

var totalCaptions = []string{"total", "totals", "grand total", "subtotal", "all", "sum", "summe", "gesamt", "totale"}

// totalCaption returns the element of totalCaptions with which a record starts, or "".
func totalCaption(fields ...string) string {
	caption := strings.Trim(cmp.Or(fields...), " :")
	for _, total := range totalCaptions {
		if len(total) == len(caption) && strings.EqualFold(total, caption) {
			return total
		}
	}
	return ""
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
	delimiters := csvReaderOf(r).Separator() + `"`
	text = strings.TrimRight(text, delimiters+" \r\n")
	last := text[strings.LastIndexAny(text, "\r\n")+1:]
	last = strings.TrimLeft(last, delimiters+" ")
	end := strings.IndexAny(last, delimiters)
	return end > 0 && totalCaption(last[:end]) != ""
}

// columnSum adds up the numbers of a column.
type columnSum struct {
	sum        float64
	numNonZero int
}

func (c *columnSum) add(x float64) {
	c.sum += x
	c.numNonZero++
}

// equals reports whether a number is the sum, apart from the rounding of displayed numbers.
func (c columnSum) equals(x float64) bool {
	const tolerance = 1e-3
	return c.numNonZero > 0 && math.Abs(x-c.sum) <= tolerance*math.Abs(x)
}

// captionedRows are the rows with one of totalCaptions.
type captionedRows struct {
	lines     []int
	hasRecord bool // One of them holds no sum, so the caption is an ordinary value.
	hasSum    bool // One of them adds up several values.
}

// totalFinder compares each row that has a caption with the sums of the records above it: of all, and of those below the last total.
type totalFinder struct {
	all, section []columnSum
	byCaption    map[string]*captionedRows
}

// add receives the numbers of a row, with 0 for its other fields.
func (f *totalFinder) add(line int, caption string, numbers []float64) {
	if caption != "" && f.addTotal(line, caption, numbers) {
		clear(f.section)
		return
	}
	for i, x := range numbers {
		if x != 0 {
			f.all[i].add(x)
			f.section[i].add(x)
		}
	}
}

// addTotal reports whether a row with a caption holds a sum.
func (f *totalFinder) addTotal(line int, caption string, numbers []float64) (isTotal bool) {
	if f.byCaption[caption] == nil {
		f.byCaption[caption] = new(captionedRows)
	}
	rows := f.byCaption[caption]
	for i, x := range numbers {
		for _, sum := range []columnSum{f.all[i], f.section[i]} {
			if x != 0 && sum.equals(x) {
				isTotal = true
				rows.hasSum = rows.hasSum || sum.numNonZero > 1
			}
		}
	}
	rows.lines = append(rows.lines, line)
	rows.hasRecord = rows.hasRecord || !isTotal
	return isTotal
}

// lines returns the ascending lines of the totals.
func (f *totalFinder) lines() (lines []int) {
	for _, rows := range f.byCaption {
		if rows.hasSum && !rows.hasRecord {
			lines = append(lines, rows.lines...)
		}
	}
	slices.Sort(lines)
	return lines
}

// findTotals returns the lines of the rows that have a caption such as Total, if each row with that caption holds a sum of the
// records above it.
func (s *fileSample) findTotals(ctx context.Context, open Opener, path string, options FileOptions) ([]int, error) {
	options.Constants = nil
	if _, err := outerFormat(path, options); err != nil {
		options.Format = formatCSV // ReadRecords accepts any name.
	}
	in, err := openInput(ctx, open, File{Path: path, Options: &options}, s.rules())
	if err != nil {
		return nil, err
	}
	defer in.close()
	r, _ := in.newReader() // The full pass reports the error.
	rows := csvReaderOf(r)
	if rows == nil {
		return nil, nil
	}
	width := len(rows.Header)
	finder := totalFinder{all: make([]columnSum, width), section: make([]columnSum, width), byCaption: make(map[string]*captionedRows)}
	numbers := make([]float64, width)
	for ctx.Err() == nil {
		fields, err := r.ReadStrings()
		switch {
		case errors.Is(err, io.EOF):
			lines := finder.lines()
			s.reportTotals(lines)
			return lines, nil
		case errors.As(err, new(*tabular.RecordError)):
			continue
		case err != nil:
			return nil, nil // The full pass reports the error.
		}
		clear(numbers)
		for i, field := range fields {
			if x, err := rows.Number(field); err == nil {
				numbers[i] = float64(x)
			}
		}
		finder.add(rows.Line(), totalCaption(fields...), numbers)
	}
	return nil, context.Cause(ctx)
}

func (s *fileSample) reportTotals(lines []int) {
	switch {
	case len(lines) == 1:
		s.log.add("%s: line %d holds the totals of the rows above it, and is not read as a record", s.name, lines[0])
	case len(lines) > 1:
		s.log.add("%s: %d lines, starting with line %d, hold the totals of the rows above them, and are not read as records", s.name, len(lines), lines[0])
	}
}
