package runs

import (
	"bytes"
	"context"
	"database/sql"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/host/checksum"
	"github.com/weir-ml/weir/state/runs/filter"
	"github.com/weir-ml/weir/state/runs/summary"
)

// selectSummary finds the row for scanEncoded. SQLite does not notice damage within a value, so each row has a checksum.
const selectSummary = "SELECT content, checksum FROM summary WHERE number = ?"

func scanEncoded(row *sql.Row) ([]byte, error) {
	var content, sum []byte
	if err := row.Scan(&content, &sum); err != nil {
		return nil, err
	}
	if checksum.Of(content) != checksum.Sum(sum) {
		return nil, checksum.ErrMismatch
	}
	return content, nil
}

func scanSummary(row *sql.Row) (*weirv1.RunSummary, error) {
	content, err := scanEncoded(row)
	if err != nil {
		return nil, err
	}
	s := new(weirv1.RunSummary)
	return s, proto.Unmarshal(content, s)
}

// readSummaries returns the summaries of as many of the runs as fit in a page.
func readSummaries(ctx context.Context, tx *sql.Tx, numbers []int64, q Query) ([]*weirv1.RunSummary, error) {
	find, err := tx.PrepareContext(ctx, selectSummary)
	if err != nil {
		return nil, err
	}
	defer find.Close()
	var encoded [][]byte
	size := 0
	for _, number := range numbers {
		content, err := scanEncoded(find.QueryRow(number))
		if err != nil {
			return nil, err
		}
		size += len(content)
		if len(encoded) > 0 && size > q.Bytes {
			break
		}
		encoded = append(encoded, content)
	}
	if q.Sparse {
		dropConstantParams(encoded, q.Columns)
	}
	summaries := make([]*weirv1.RunSummary, len(encoded))
	for i, content := range encoded {
		summaries[i] = new(weirv1.RunSummary)
		if err := proto.Unmarshal(content, summaries[i]); err != nil {
			return nil, err
		}
	}
	return summaries, nil
}

// dropConstantParams removes from encoded summaries the parameters that have only one value among them. A script records
// hundreds, and decoding them would take most of a list's time. It keeps whole families, so that a short name resolves as before:
// those of the columns, and of the parameters that differ.
func dropConstantParams(encoded [][]byte, columns []filter.Field) {
	finder := paramFinder{byName: make(map[string]*param)}
	split := make([]splitSummary, len(encoded))
	for i, content := range encoded {
		split[i] = finder.split(content)
	}
	kept := summary.Families(slices.Concat(columns, finder.differing))
	for name, p := range finder.byName {
		p.isKept = kept[name[strings.LastIndexByte(name, '.')+1:]]
	}
	for i, s := range split {
		encoded[i] = s.rest
		for _, e := range s.entries {
			if e.param.isKept {
				encoded[i] = append(encoded[i], e.field...)
			}
		}
	}
}

// splitSummary is an encoded summary whose parameters are apart from its other fields.
type splitSummary struct {
	entries []entry
	rest    []byte
}

// entry is the encoded name and value of a parameter in one run.
type entry struct {
	field []byte
	param *param
}

// param is what the runs of a page have in common about one name.
type param struct {
	firstField      []byte
	differs, isKept bool
}

// paramFinder splits summaries, and collects the parameters in which they differ.
type paramFinder struct {
	byName    map[string]*param
	differing []filter.Field
	previous  []entry // of the last summary
}

// paramsField is the number of RunSummary.params.
const paramsField = 15

// split splits a summary that this package has encoded.
func (f *paramFinder) split(content []byte) splitSummary {
	s := splitSummary{entries: make([]entry, 0, len(f.previous))}
	for len(content) > 0 {
		// Most entries repeat the one at their position in the previous run, and need no parsing.
		if i := len(s.entries); i < len(f.previous) && bytes.HasPrefix(content, f.previous[i].field) {
			s.entries, content = append(s.entries, f.previous[i]), content[len(f.previous[i].field):]
			continue
		}
		number, kind, tagSize := protowire.ConsumeTag(content)
		field := content[:tagSize+protowire.ConsumeFieldValue(number, kind, content[tagSize:])]
		content = content[len(field):]
		if number != paramsField {
			s.rest = append(s.rest, field...)
			continue
		}
		pair, _ := protowire.ConsumeBytes(field[tagSize:])
		name, _ := protowire.ConsumeBytes(pair[1:]) // The name follows a tag of one byte.
		s.entries = append(s.entries, entry{field, f.note(string(name), field)})
	}
	f.previous = s.entries
	return s
}

func (f *paramFinder) note(name string, field []byte) *param {
	p := f.byName[name]
	if p == nil {
		p = &param{firstField: field}
		f.byName[name] = p
	} else if !p.differs && !bytes.Equal(p.firstField, field) {
		p.differs, f.differing = true, append(f.differing, filter.Field{Kind: filter.Param, Name: name})
	}
	return p
}
