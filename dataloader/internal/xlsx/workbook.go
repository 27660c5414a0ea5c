package xlsx

import (
	"archive/zip"
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/weir-ml/weir/internal/edition"
)

// A workbook holds what the sheets share. Its parts are specified in ECMA-376, part 1, section 18. Elements are matched
// by their local names, which covers every prefix and both the transitional and the strict namespaces.
type workbook struct {
	Sheets     []sheetEntry `xml:"sheets>sheet"`
	Properties struct {
		Date1904 bool `xml:"date1904,attr"`
	} `xml:"workbookPr"`

	parts   map[string]*zip.File // by path
	paths   map[string]string    // the paths of the sheets, by sheetEntry.ID
	edition edition.Edition
	formats []numberFormat // by style
	shared  *sharedStrings // nil until a sheet is read
}

type sheetEntry struct {
	Name  string `xml:"name,attr"`
	ID    string `xml:"id,attr"`
	State string `xml:"state,attr"`
}

// isVisible reports whether the sheet is meant to be shown. Excel does not show a sheet whose name has invalid
// characters.
func (e sheetEntry) isVisible() bool {
	isValid := e.Name != "" && !strings.ContainsAny(e.Name, `:\/?*[]`) && strings.Trim(e.Name, "'") == e.Name
	return isValid && (e.State == "" || e.State == "visible")
}

// hasLongName reports whether the name exceeds the limit of Excel, which openpyxl and pandas do not enforce.
func (e sheetEntry) hasLongName() bool {
	const maxNameLength = 31
	return len(utf16.Encode([]rune(e.Name))) > maxNameLength
}

const sharedStringsPath = "xl/sharedStrings.xml"

func openWorkbook(in io.ReaderAt, size int64) (*workbook, error) {
	files, err := readArchive(in, size)
	if err != nil {
		return nil, err
	}
	b := &workbook{parts: make(map[string]*zip.File), paths: make(map[string]string)}
	for _, f := range files {
		name := strings.ReplaceAll(f.Name, `\`, "/")
		if strings.EqualFold(name, sharedStringsPath) {
			name = sharedStringsPath
		}
		b.parts[name] = f
	}
	if err := cmp.Or(b.readSheetList(), b.readStyles()); err != nil {
		return nil, fmt.Errorf("the workbook is damaged: %w", err)
	}
	return b, nil
}

// decode decodes a part into v. A part that is missing or empty leaves v unchanged.
func (b *workbook) decode(name string, v any) error {
	if b.parts[name] == nil {
		return nil
	}
	content, err := b.parts[name].Open()
	if err != nil {
		return err
	}
	defer content.Close() // read only
	if err := newDecoder(content).Decode(v); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// A relationship links one part to another.
type relationship struct {
	ID     string `xml:"Id,attr"`
	Type   string `xml:"Type,attr"`
	Target string `xml:"Target,attr"`
}

// relationships returns the links of a part, or of the archive if name is empty. Their targets are keys of b.parts.
func (b *workbook) relationships(name string) ([]relationship, error) {
	var list struct{ Relationship []relationship }
	dir, file := path.Split(name)
	err := b.decode(dir+"_rels/"+file+".rels", &list)
	for i, r := range list.Relationship {
		target := strings.ReplaceAll(r.Target, `\`, "/")
		if !path.IsAbs(target) {
			target = dir + target
		}
		list.Relationship[i].Target = strings.TrimPrefix(path.Clean(target), "/")
	}
	return list.Relationship, err
}

func (b *workbook) readSheetList() error {
	roots, err := b.relationships("")
	i := slices.IndexFunc(roots, func(r relationship) bool { return strings.HasSuffix(r.Type, "/officeDocument") })
	if err != nil || i < 0 {
		return err
	}
	links, err := b.relationships(roots[i].Target)
	for _, link := range links {
		b.paths[link.ID] = link.Target
	}
	return cmp.Or(b.decode(roots[i].Target, b), err)
}

func (b *workbook) readStyles() error {
	type format struct {
		ID   int    `xml:"numFmtId,attr"`
		Code string `xml:"formatCode,attr"`
	}
	var styles struct {
		Custom []format `xml:"numFmts>numFmt"`
		Cells  []struct {
			FormatID int `xml:"numFmtId,attr"`
		} `xml:"cellXfs>xf"`
	}
	err := b.decode("xl/styles.xml", &styles)
	custom := make(map[int]numberFormat)
	for _, f := range styles.Custom {
		custom[f.ID] = customFormat(f.Code)
	}
	for _, style := range styles.Cells {
		f, isCustom := custom[style.FormatID]
		if !isCustom {
			f = builtInFormat(style.FormatID)
		}
		b.formats = append(b.formats, f)
	}
	return err
}

// candidates returns the named sheet, or all visible sheets if name is empty. Sheets with long names come last, because
// datasets that are already stored refer to the first sheet without a long name.
func (b *workbook) candidates(name string) (visible []sheetEntry, err error) {
	var names []string
	var long []sheetEntry
	for _, sheet := range b.Sheets {
		if name != "" && sheet.Name == name {
			return []sheetEntry{sheet}, nil
		}
		names = append(names, sheet.Name)
		switch {
		case !sheet.isVisible():
		case sheet.hasLongName():
			long = append(long, sheet)
		default:
			visible = append(visible, sheet)
		}
	}
	if name != "" {
		return nil, fmt.Errorf("there is no sheet %q; the workbook has %q", name, names)
	}
	return append(visible, long...), nil
}

// rows returns a reader of the sheet's rows. A chart sheet has no cells.
func (b *workbook) rows(sheet sheetEntry) (*rowReader, error) {
	part := b.parts[b.paths[sheet.ID]]
	if part == nil {
		return nil, fmt.Errorf("sheet %s does not exist", sheet.Name)
	}
	if b.shared == nil {
		b.shared = &sharedStrings{offsets: []uint32{0}}
		table := struct {
			Items *sharedStrings `xml:"si"`
		}{b.shared}
		if err := b.decode(sharedStringsPath, &table); err != nil {
			return nil, err
		}
	}
	content, err := part.Open() // It holds only memory, so it need not be closed.
	return &rowReader{book: b, decoder: newDecoder(content)}, err
}

// sharedStrings is the table of the strings that cells refer to by index. It takes less memory than its XML, even if
// the strings are empty.
type sharedStrings struct {
	text    strings.Builder
	offsets []uint32 // String i is text[offsets[i]:offsets[i+1]].
}

// UnmarshalXML appends a string.
func (s *sharedStrings) UnmarshalXML(d *xml.Decoder, start xml.StartElement) error {
	var item richText
	err := d.DecodeElement(&item, &start)
	s.text.WriteString(item.String())
	s.offsets = append(s.offsets, uint32(s.text.Len()))
	return err
}

// at returns string i, or "" if there is none.
func (s *sharedStrings) at(i int) string {
	if i < 0 || i >= len(s.offsets)-1 {
		return ""
	}
	return s.text.String()[s.offsets[i]:s.offsets[i+1]]
}

// richText is a string, which may consist of runs in different fonts. Phonetic hints are not part of it.
type richText struct {
	Text string   `xml:"t"`
	Runs []string `xml:"r>t"`
}

// escapePattern matches the escape for a character that XML cannot hold, such as _x000D_.
var escapePattern = regexp.MustCompile(`_x[[:xdigit:]]{4}_`)

func (t *richText) String() string {
	return escapePattern.ReplaceAllStringFunc(t.Text+strings.Join(t.Runs, ""), func(escape string) string {
		character, _ := strconv.Unquote(`"\u` + escape[2:6] + `"`) // Half of a surrogate pair yields nothing.
		return character
	})
}
