package dataloader

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func TestStrayQuotes(t *testing.T) {
	for content, want := range map[string][]string{
		"27\" monitor,1\n":            {`27" monitor`, "1"},
		"\"27\" monitor\",1\n":        {`27" monitor`, "1"},
		"\"Big Boy\" burger,1\n":      {`"Big Boy" burger`, "1"},
		"the \"Big Boy\",1\n":         {`the "Big Boy"`, "1"},
		"1, \"a, b\" ,2\n":            {"1", "a, b", "2"},
		"\"a\"\"b\",\"c\nd\"\r\n":     {`a"b`, "c\nd"},
		"\"5\" x 7\",\"5\"\" x 7\"\n": {`5" x 7`, `5" x 7`},
		"\"\",\" \"\n":                {"", " "},
	} {
		r := scanner{separator: ',', lenient: true, in: iotest.OneByteReader(strings.NewReader(content + "next,1\n"))}
		if got, err := r.read(); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v; want %q", content, got, err, want)
		}
		if got, err := r.read(); err != nil || !slices.Equal(got, []string{"next", "1"}) {
			t.Errorf("after %q: %q, %v", content, got, err)
		}
	}
}

// An unclosed quote invalidates only its own record: the lines up to the next quote are not lost, and are not merged
// into a record that happens to have the right number of fields.
func TestUnclosedQuoteInvalidatesOneRecord(t *testing.T) {
	for name, broken := range map[string]string{"up to a later quote": "\"desk,1\n", "up to a closing quote": "\"desk,1\n", "alone": "\",3\n"} {
		content := "item,price\nlamp,1\n" + broken + "chair,2\n" + strings.Repeat("shelf,4\n", 100)
		if name != "alone" {
			content += "\"table\",5\n"
		}
		r, err := newCSVReader("a.csv", strings.NewReader(content), newest, FileOptions{})
		if err != nil {
			t.Fatal(err)
		}
		records, wrong := 0, 0
		for err == nil || !errors.Is(err, io.EOF) {
			_, err = r.ReadStrings()
			switch record := (*recordError)(nil); {
			case err == nil:
				records++
			case errors.As(err, &record):
				if wrong++; !strings.HasPrefix(err.Error(), "a.csv:") {
					t.Errorf("%s: %v", name, err)
				}
			}
		}
		if want := strings.Count(content, "\n") - 2; records != want || wrong != 1 {
			t.Errorf("%s: %d valid and %d invalid records, want %d and 1", name, records, wrong, want)
		}
	}
}
