package state

import (
	"errors"
	"fmt"
	"unicode/utf8"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// Limits on the tags and the note of a run.
const (
	maxTags     = 100
	maxTagName  = 250
	maxTagValue = 5000
	maxNote     = 10000
)

// label updates the tags and the note of a run. An empty value removes a tag.
func (c change) label(labels *weirv1.RunLabels) error {
	run := c.run(labels.GetRunId())
	if run == nil {
		return fmt.Errorf("%w: run %s", ErrNotFound, labels.GetRunId())
	}
	tags := make(map[string]string)
	for _, from := range []map[string]string{run.Tags, labels.Tags} {
		for name, value := range from {
			if tags[name] = value; value == "" {
				delete(tags, name)
			}
		}
	}
	note := run.Note
	if labels.Note != nil {
		note = *labels.Note
	}
	if err := CheckLabels(tags, note); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	run.Tags, run.Note = tags, note
	c.touch(run)
	return nil
}

// CheckLabels validates the tags and the note of a run.
func CheckLabels(tags map[string]string, note string) error {
	if len(tags) > maxTags {
		return fmt.Errorf("a run can have at most %d tags, got %d", maxTags, len(tags))
	}
	for name, value := range tags {
		switch {
		case name == "":
			return errors.New("a tag needs a name; write name=value")
		case len(name) > maxTagName || len(value) > maxTagValue:
			return fmt.Errorf("tag %.50q: the limit is %d bytes for the name and %d for the value", name, maxTagName, maxTagValue)
		case !utf8.ValidString(name) || !utf8.ValidString(value):
			return fmt.Errorf("tag %.50q is not valid UTF-8", name)
		}
	}
	if len(note) > maxNote || !utf8.ValidString(note) {
		return fmt.Errorf("a note must be UTF-8 text of at most %d bytes", maxNote)
	}
	return nil
}
