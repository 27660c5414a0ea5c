package csv

import "strings"

// Skim lets ReadStrings return empty fields for a record if isWanted returns false before it, which is many times faster.
func (c *Reader) Skim(isWanted func() bool) {
	c.isWanted, c.blank = isWanted, make([]string, len(c.Header))
}

// SkipUnmarked skips the next record if it has the given number of fields, no quotes and no possible decimal mark. It returns
// the size of the fields plus one for each, or 0. It may also return 0 for such a record.
func (c *Reader) SkipUnmarked(numFields int) (size int) { return c.skipLine(numFields, `".,`) }

// skipLine is SkipUnmarked for a line without any of the excluded bytes, which must include the quote.
func (c *Reader) skipLine(numFields int, excluded string) (size int) {
	s := &c.scanner
	line, _, isWhole := strings.Cut(s.text[s.pos:], "\n")
	fields := strings.TrimSuffix(line, "\r")
	if !isWhole || !s.isValidUTF8 || c.lines != nil || numFields < 2 || numFields != len(c.Header)-len(c.Constants) ||
		s.separator == spaces || strings.Count(fields, s.separator) != numFields-1 {
		return 0
	}
	if c.options.TotalLines != nil || c.filler.mayStart(fields) {
		return 0
	}
	for i := range len(excluded) { // This is faster than strings.ContainsAny.
		if strings.IndexByte(fields, excluded[i]) >= 0 {
			return 0
		}
	}
	s.pos, s.line, s.firstLine = s.pos+len(line)+1, s.line+1, s.line+1
	return len(fields) + 1
}
