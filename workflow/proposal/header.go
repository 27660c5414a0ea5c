package proposal

import (
	"fmt"
	"strconv"

	"github.com/weir-ml/weir/dataloader"
)

// HeaderWarning returns a warning if the first line of a file may not be a header, or "". It is not an error, because
// column names can be numbers.
func HeaderWarning(p *dataloader.Profile) string {
	if p.Header == nil && p.StartsWithRecord() {
		return "the column names look like values; if the first line is data, " + HeaderAdvice(p, "")
	}
	numNumeric, numNumericNames, numIndexNames := 0, 0, 0 // numeric columns, those whose name is a number, and those whose name is their index
	for i, c := range p.Columns {
		if i > 0 && c.Name == "" && c.Type != "" {
			return fmt.Sprintf("column %d: has values but no name, and is used like any other; "+
				"name it, or check for a merged header cell or an extra line above the header", i+1)
		}
		if c.Numbers == nil {
			continue
		}
		numNumeric++
		if _, err := strconv.ParseFloat(c.Name, 64); err == nil {
			numNumericNames++
		}
		if c.Name == strconv.Itoa(i) || c.Name == strconv.Itoa(i+1) {
			numIndexNames++
		}
	}
	if p.Format != "csv" || numNumeric == 0 || numNumericNames < numNumeric || numIndexNames == numNumeric {
		return ""
	}
	return "the column names are numbers; if the first line is data, add a header line or pass the names with --header a,b,c"
}

// HeaderAdvice proposes the flags for a file without a header. label is the column that the user has chosen, if any.
func HeaderAdvice(p *dataloader.Profile, label string) string {
	if header := interactionHeader(p); header != "" && label == "" {
		return "name the columns, as in --header " + header
	}
	flags := "--no-header"
	if n := len(p.Columns); label == "" && n > 1 && p.Columns[0].Distinct == 2 && p.Columns[n-1].Distinct != 2 {
		flags += " --label column1" // Click logs start with their label.
	}
	return "add " + flags + ", or name the columns with --header a,b,c"
}

// interactionHeader returns the column names for a table of two ids, a rating or click, and optionally a time, or else "".
func interactionHeader(p *dataloader.Profile) string {
	const maxRatings = 11 // from 0 to 10, or half stars
	columns, suffix := p.Columns, ""
	if n := len(columns); n > 2 && isTime(columns[n-1]) {
		columns, suffix = columns[:n-1], ",time"
	}
	if len(columns) < 2 || len(columns) > 3 {
		return ""
	}
	for _, c := range columns[:2] {
		isCode := c.Type == dataloader.TypeInteger || (c.Type == dataloader.TypeText && c.Words < 2)
		if !isCode || c.Distinct <= maxRatings {
			return ""
		}
	}
	switch last := columns[len(columns)-1]; {
	case len(columns) == 2:
		return "user,item" + suffix
	case last.Numbers == nil || last.Distinct > maxRatings:
		return ""
	case last.Distinct == 2:
		return "user,item,click" + suffix
	}
	return "user,item,rating" + suffix
}
