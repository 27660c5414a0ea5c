package csv

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/humanize"
)

// lineCheck finds the places where valid CSV has fewer records than a user who counts its lines would expect.
type lineCheck struct {
	note         func(string)
	hasRawColumn bool

	numBlank, firstBlank int // blank lines before a record of a single column, which may stand for empty values
}

// checkLines examines the result of a read that began after previousLine. It reports its findings at the end of the file.
func (c *Reader) checkLines(fields []string, previousLine int, err error) {
	l, s := c.lines, &c.scanner
	if errors.Is(err, io.EOF) {
		c.reportLines()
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
}

// countJoined adds the last record to c.Joined, if it belongs there.
func (c *Reader) countJoined(fields []string) {
	if s := &c.scanner; s.line > s.firstLine && hasRecordPerLine(fields, string(s.separator)) {
		if c.Joined.Records == 0 {
			c.Joined.FirstLine, c.Joined.LastLine = s.firstLine, s.line
		}
		c.Joined.Records++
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

func (c *Reader) reportLines() {
	l, file := c.lines, c.Name
	if c.Joined.Records > 0 {
		l.note(c.Joined.Warning(file))
	}
	if l.numBlank > 0 {
		l.note(fmt.Sprintf(`%s:%d: skipped %s, starting here, so there are fewer records than lines; write an empty value as ""`,
			file, l.firstBlank, humanize.Amount(l.numBlank, "blank line")))
	}
	c.Joined, l.numBlank = tabular.JoinedLines{}, 0
}
