package dataloader

import (
	"unicode/utf8"

	"github.com/weir-ml/weir/model"
)

// Transcoder converts fields that are not valid UTF-8 with model.DecodeText; spreadsheets on Windows write such files.
// Each field is converted independently, so the result does not depend on what was read before, and files that mix
// encodings work too.
type Transcoder struct {
	firstLine int // line of the first converted field, or 0
}

// Convert converts, in place, the fields of a record that starts on the given line.
func (f *Transcoder) convert(fields []string, line int) {
	for i, field := range fields {
		if utf8.ValidString(field) {
			continue
		}
		if fields[i] = model.DecodeText(field); f.firstLine == 0 {
			f.firstLine = line
		}
	}
}
