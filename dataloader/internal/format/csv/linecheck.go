package csv

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/weir-ml/weir/internal/humanize"
)

// lineCheck finds the places where valid CSV has fewer records than a user who counts its lines would expect.
type lineCheck struct {
	note         func(string)
	hasRawColumn bool

	numBlank, firstBlank int    // blank lines before a record of a single column, which may stand for empty values
	numJoined            int    // records whose lines each look like a record
	firstJoined          [2]int // the first and the last line of the first such record
}

// checkLines examines the result of a read that began after previousLine. It reports its findings at the end of the file.
func (c *Reader) checkLines(fields []string, previousLine int, err error) {
	l, s := c.lines, &c.scanner
	if errors.Is(err, io.EOF) {
		l.report(c.Name)
	}
	if err != nil {
		return
	}
	if skipped := s.firstLine - previousLine - 1; skipped > 0 && len(fields) == 1 {
		if l.numBlank == 0 {
			l.firstBlank = previousLine + 1
		}
		l.numBlank += skipped
	}
	if s.line > s.firstLine && hasRecordPerLine(fields, string(s.separator)) {
		if l.numJoined == 0 {
			l.firstJoined = [2]int{s.firstLine, s.line}
		}
		l.numJoined++
	}
}

// hasRecordPerLine reports whether each line of a record has enough separators to be a record by itself.
func hasRecordPerLine(fields []string, separator string) bool {
	for line := range strings.SplitSeq(strings.Join(fields, separator), "\n") {
		if line != "" && strings.Count(line, separator) < len(fields)-1 {
			return false
		}
	}
	return true
}

func (l *lineCheck) report(file string) {
	if l.numJoined > 0 {
		l.note(fmt.Sprintf("%s:%d: quotes join lines %[2]d to %d into one record, although each looks like a record (%s in the file); "+
			`if a quote is part of a value, write it as "" and put the value in double quotes`,
			file, l.firstJoined[0], l.firstJoined[1], humanize.Amount(l.numJoined, "such record")))
	}
	if l.numBlank > 0 {
		l.note(fmt.Sprintf(`%s:%d: skipped %s, starting here, so there are fewer records than lines; write an empty value as ""`,
			file, l.firstBlank, humanize.Amount(l.numBlank, "blank line")))
	}
	l.numJoined, l.numBlank = 0, 0
}
