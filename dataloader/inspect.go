package dataloader

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/humanize"
	"github.com/weir-ml/weir/model"
)

// Profile summarizes the content of a table's files.
type Profile struct {
	Format string `json:"format"`
	// Records is the number of valid records.
	Records int `json:"records"`
	// Partial means that Inspect stopped at a limit, so there may be more records.
	Partial bool `json:"partial,omitempty"`
	// Unreadable is the number of invalid records. Errors describes the first few.
	Unreadable int      `json:"unreadable"`
	Errors     []string `json:"errors,omitempty"`
	// Empty lists the empty files, which are skipped.
	Empty []string `json:"empty,omitempty"`
	// Notes report what was skipped or inferred about the files.
	Notes []string `json:"notes,omitempty"`
	// Header has the column names if the files have no header line.
	Header []string `json:"header,omitempty"`
	// MissingValues are the missing-value markers found in the files, such as NA. It is nil if no marker was found, or if a
	// marker is an ordinary value in another column.
	MissingValues []string `json:"missing_values,omitempty"`
	Columns       []Column `json:"columns"`

	firstFile      string                   // name of the first file with a header
	markerProfiles map[string]markerProfile // by column name
}

// Column summarizes the values of a column.
type Column struct {
	Name string `json:"name"`
	// Type is the type of nearly all values: "integer", "number", "date", "time", "list", "text", "structure", or "" if
	// all are missing. Times without a time of day are dates, and strings are lists if they have a usual notation. A list
	// counts as one value. No other statistics are computed for structures.
	Type string `json:"type"`
	// Odd is the number of values that are not numbers in a mostly numeric column, or not times in a column of mostly
	// times. If they exceed a tenth of the values, the type is "text". FirstOdd has the position and error of the
	// first.
	Odd      int    `json:"odd,omitempty"`
	FirstOdd string `json:"first_odd,omitempty"`
	// Without is the first file whose header lacks the column, if any. Foreign means that Without is the table's first
	// file. That file determines the columns, so the column is never read.
	Without string `json:"without,omitempty"`
	Foreign bool   `json:"foreign,omitempty"`
	// Missing is the number of records without a value.
	Missing int `json:"missing"`
	// MissingCodes is the number of missing values that are NA in a string column, where NA may be a code.
	MissingCodes int `json:"missing_codes,omitempty"`
	// Distinct is the number of distinct values. Above a few thousand, it is an estimate with a typical error of 1%.
	Distinct int `json:"distinct"`
	// Estimated means that Distinct is an estimate, and that the counts in Frequent may be slightly too low.
	Estimated bool `json:"estimated,omitempty"`
	// Numbers has the statistics of a numeric column.
	Numbers *Numbers `json:"numbers,omitempty"`
	// Outlier is the most extreme of the numbers, if it distorts their mean and deviation.
	Outlier *Outlier `json:"outlier,omitempty"`
	// Appended marks a partition column, or one that only some files have. Its position does not make it the label.
	Appended bool `json:"appended,omitempty"`
	// Index and Categorical are copied from the pandas metadata of the file.
	Index       bool `json:"index,omitempty"`
	Categorical bool `json:"categorical,omitempty"`
	// Histogram is set for columns of numbers or times.
	Histogram *Histogram `json:"histogram,omitempty"`
	// Padded means that some integers have a leading zero, as in 01067, which indicates codes rather than quantities.
	Padded bool `json:"padded,omitempty"`
	// Length is the common length of the column's lists if they are vectors, that is, lists of decimals. Each element
	// is then a numeric column, unless a category reads the list.
	Length int `json:"length,omitempty"`
	// Separator separates the elements of a column of lists. It is empty for bars, brackets and typed lists.
	Separator string `json:"separator,omitempty"`
	// Stamps means that the numbers look like Unix timestamps, in seconds or a finer unit. Time functions accept them.
	Stamps bool `json:"stamps,omitempty"`
	// Thousands is an example, such as 18.866, from a column whose points are read as decimal points but may be
	// thousands separators.
	Thousands string `json:"thousands,omitempty"`
	// Sorted reports whether the column's times never decrease.
	Sorted bool `json:"sorted,omitempty"`
	// Offset is the first offset from UTC, other than zero, that a time of the column has, such as +09:00.
	Offset string `json:"offset,omitempty"`
	// Orders lists the possible orders of day, month and year if a time function needs one, as in month(date, DMY); see
	// TimeTerm. If there are several, all values fit each of them and the user must choose.
	Orders []string `json:"orders,omitempty"`
	// Frequent lists the most frequent values, in descending order of frequency.
	Frequent []ValueCount `json:"frequent,omitempty"`
	// Merged is the number of values with several spellings, such as 7 and 7.0; each counts as one value. Spellings has
	// two spellings of one of them.
	Merged    int      `json:"merged,omitempty"`
	Spellings []string `json:"spellings,omitempty"`
	// InCase lists values that differ only in case, such as Yes and yes, in a column with few distinct values. They are
	// not treated as equal. InOneCase then lists all values, with each such group under its most frequent spelling.
	InCase    []string     `json:"in_case,omitempty"`
	InOneCase []ValueCount `json:"in_one_case,omitempty"`
	// Words is the mean number of words per value in a text column.
	Words float64 `json:"words,omitempty"`
	// Runs is the number of stretches of consecutive records with the same value. It equals Distinct if the records of
	// each value are adjacent.
	Runs int `json:"-"`
	// Sample has the value hashes of a sample of records, which is the same for all columns. 0 means missing.
	Sample []uint64 `json:"-"`
	// SampleNumbers has the values of the sampled records in a column of numbers; NaN stands for a value that is not a
	// number. In a column of times, later times have greater values.
	SampleNumbers []float64 `json:"-"`
}

// Numbers has the summary statistics of a numeric column.
type Numbers struct {
	Min       float64 `json:"min"`
	Mean      float64 `json:"mean"`
	Max       float64 `json:"max"`
	Deviation float64 `json:"deviation"`
}

// ValueCount is the number of records that have a value.
type ValueCount struct {
	// Value is the lexicographically smallest spelling.
	Value   string `json:"value"`
	Records int    `json:"records"`
	other   string // another spelling, if any
}

// addSpelling records another spelling of the value.
func (v *ValueCount) addSpelling(text string) {
	switch {
	case text < v.Value:
		v.Value, v.other = strings.Clone(text), v.Value
	case text > v.Value && v.other == "":
		v.other = strings.Clone(text)
	}
}

// Values of Column.Type.
const (
	TypeInteger = "integer"
	TypeNumber  = "number"
	TypeDate    = "date"
	TypeTime    = "time"
	TypeList    = "list"
	TypeText    = "text"

	TypeStructure = "structure" // also a map or a list of lists
)

// maxListedValues limits Column.Frequent.
const maxListedValues = 5

// Inspect profiles files of one format in a single pass, using memory that does not depend on their size. It stops
// after the given number of records, unless that is 0.
func Inspect(ctx context.Context, open Opener, paths []string, records int) (*Profile, error) {
	return Look{Records: records}.Inspect(ctx, open, paths)
}

// Look holds the options for profiling files.
type Look struct {
	// Records limits the number of records to read; 0 means no limit.
	Records int
	// Values limits the running time: reading stops at the end of the record in which this many values, over all
	// columns, have been read. 0 means no limit.
	Values int
	// Header names the columns of CSV files whose first line is a record. It is nil if the files have a header line. If
	// it is empty but not nil, the columns are named column1, column2 and so on.
	Header []string
}

// Inspect is like the function Inspect, with the options in l.
func (l Look) Inspect(ctx context.Context, open Opener, paths []string) (*Profile, error) {
	files := make([]File, len(paths))
	for i, path := range paths {
		files[i].Path = path
	}
	files, notes, err := Preparation{Header: l.Header}.Prepare(ctx, open, files)
	if err != nil {
		return nil, err
	}
	return l.InspectFiles(ctx, open, files, notes)
}

// InspectFiles is Inspect for the result of Preparation.Prepare.
func (l Look) InspectFiles(ctx context.Context, open Opener, files []File, notes []string) (_ *Profile, err error) {
	p := profiler{recordLimit: l.Records, valueLimit: l.Values, rules: tabular.Rules{Edition: edition.Newest, GivenHeader: l.Header}}
	p.markers, p.Notes = p.rules.MissingMarkers(), notes
	if p.Format, err = commonFormat(files); err != nil {
		return nil, err
	}
	p.readsIndicators = p.Format == formatLibSVM && hasIndicators(ctx, open, files[0])
	for _, f := range files {
		p.Partial = p.limitReached()
		if p.Partial {
			break
		}
		if err := p.addFile(ctx, open, f); err != nil {
			return nil, err
		}
	}
	if len(p.Empty) == len(files) && !formatNamed(p.Format).has(headerless) {
		return nil, errAllEmpty(files[0].Path)
	}
	p.markerProfiles = make(map[string]markerProfile)
	for i := range p.columns {
		p.columns[i].resolveCodes()
		p.markerProfiles[p.columns[i].name] = p.columns[i].describeMarkers(p.Records)
		column := p.columns[i].describe(p.Records)
		if codes := p.columns[i].codes; codes.count > 0 && column.Numbers != nil {
			p.Notes = append(p.Notes, codes.first+", but is read as a number, like the rest of the column")
		}
		column.Without = p.columns[i].missingFrom
		column.Foreign = p.columns[i].foreign
		column.Appended = slices.ContainsFunc(files[0].options().Constants, func(c Constant) bool { return c.Name == column.Name })
		p.Columns = append(p.Columns, column)
	}
	p.pandas.annotate(p.Columns)
	p.MissingValues = missingValues(p.columns)
	if l.Header != nil {
		for _, c := range p.Columns {
			p.Header = append(p.Header, c.Name)
		}
	}
	return &p.Profile, nil
}

// profiler builds a Profile from a stream of records.
type profiler struct {
	Profile
	recordLimit int // maximum number of records; 0 for no limit
	valueLimit  int // maximum number of values; 0 for no limit
	rules       tabular.Rules
	markers     model.Markers
	columns     []columnProfiler
	indexes     map[string]int // index in columns, by name
	stride      int            // distance between sampled records
	pandas      pandasMetadata // the metadata of the first file

	readsIndicators bool // see hasIndicators
}

// limitReached reports whether the requested number of records or values has been read.
func (p *profiler) limitReached() bool {
	return (p.recordLimit > 0 && p.Records == p.recordLimit) || (p.valueLimit > 0 && p.Records*len(p.columns) >= p.valueLimit)
}

func (p *profiler) addFile(ctx context.Context, open Opener, f File) error {
	in, err := openInput(ctx, open, f, p.rules)
	if err != nil {
		return err
	}
	defer in.close()
	r, err := in.newReader()
	if err != nil {
		return err
	}
	if r == nil {
		p.Empty = append(p.Empty, f.Path)
		return nil
	}
	if p.readsIndicators {
		if _, err := project(r, indicatorColumns, nil); err != nil {
			return err
		}
	}
	found := len(p.columns)
	if found == 0 {
		p.pandas = readPandas(r)
	}
	indexes, err := p.addRecords(ctx, r)
	if !r.Columns().OpenEnded {
		p.compareHeader(baseName(f.Path), found, indexes)
	}
	for column, shape := range r.Columns().Shapes {
		if column < len(indexes) { // The column may have been named only by an invalid record.
			c := &p.columns[indexes[column]]
			c.shape = max(c.shape, shape)
		}
	}
	return err
}

// compareHeader records which columns a file lacks, and which of its columns the first file lacks. found is the number of
// columns before this file was read.
func (p *profiler) compareHeader(file string, found int, indexes []int) {
	if p.firstFile == "" {
		p.firstFile = file
		return
	}
	for i := range p.columns {
		switch c := &p.columns[i]; {
		case i >= found:
			c.missingFrom, c.foreign = p.firstFile, true
		case c.missingFrom == "" && !slices.Contains(indexes, i):
			c.missingFrom = file
		}
	}
}

// addRecords profiles the records of a file. It returns the index in p.columns of each of the file's columns.
func (p *profiler) addRecords(ctx context.Context, r tabular.Reader) (indexes []int, err error) {
	indexes = p.addColumns(nil, r.Columns())
	totals, lastTotal := 0, -1
	for ctx.Err() == nil {
		p.Partial = p.limitReached()
		if p.Partial {
			return indexes, nil
		}
		values, err := r.ReadStrings()
		if err == nil && !slices.ContainsFunc(values, tabular.IsNonBlank) {
			err = r.WrapError(0, errEmptyRecord)
		}
		if invalid := (*tabular.RecordError)(nil); errors.As(err, &invalid) {
			p.Unreadable++
			if p.Unreadable <= tabular.MaxListedErrors {
				p.Errors = append(p.Errors, err.Error())
			}
			continue
		}
		if errors.Is(err, io.EOF) {
			if totals == 1 && lastTotal == p.Records-1 && r.Columns().Transcoder != nil { // CSV or a sheet
				p.Notes = append(p.Notes, r.Columns().Name+
					": the last row looks like a total, but is not known to hold the sums of the others, so it is read as a record; delete it if it is a total")
			}
			return indexes, nil
		}
		if err != nil {
			return indexes, err
		}
		indexes = p.addColumns(indexes, r.Columns())
		for i, text := range values {
			p.columns[indexes[i]].add(text, func(err error) string { return r.WrapError(i, err).Error() })
		}
		if totalCaption(values...) != "" {
			totals, lastTotal = totals+1, p.Records
		}
		p.sample(indexes, values)
		p.Records++
	}
	return indexes, context.Cause(ctx)
}

// addColumns appends the indexes of the columns that the file has added to its header since the last call.
func (p *profiler) addColumns(indexes []int, l *tabular.Layout) []int {
	for _, name := range l.Header[len(indexes):] {
		indexes = append(indexes, p.columnIndex(name, l))
	}
	return indexes
}

// columnIndex returns the index of a column in p.columns, adding the column if it is new.
func (p *profiler) columnIndex(name string, l *tabular.Layout) int {
	if index, found := p.indexes[name]; found {
		return index
	}
	if p.indexes == nil {
		p.indexes = make(map[string]int)
	}
	p.indexes[name] = len(p.columns)
	p.columns = append(p.columns, newColumnProfiler(name, len(l.Header), &p.markers))
	c := &p.columns[len(p.columns)-1]
	c.decimalAdvice = l.DecimalAdvice()
	c.shortWords = wordCounter{counts: make(map[string]*int), limit: c.values.limit}
	if l.Sparse { // Earlier records have an implicit 0 in this column.
		for range p.Records {
			c.add(l.AbsentText(), error.Error)
		}
	}
	return len(p.columns) - 1
}

// errEmptyRecord marks the blank rows that spreadsheets write below a table.
var errEmptyRecord = errors.New("all values of the record are missing")

// Limits of a valueCounter.
const (
	maxCountedValues = 4096
	minCountedValues = 32
	maxCountedInAll  = 1 << 20
	maxShownBytes    = 40 // per value
)

// valueCounter counts distinct values and finds the most frequent ones. It is exact up to a limit. Beyond that, it
// estimates the distinct count by adaptive sampling (Wegman 1984, described by Flajolet 1990): it keeps only the hashes
// with a given number of trailing zero bits. It finds frequent values with the Misra-Gries algorithm (1982): when the
// map is full, all counts are decremented and those at zero are evicted.
type valueCounter struct {
	limit      int
	counts     map[uint64]*ValueCount // by hash
	sample     map[uint64]struct{}    // sampled hashes; nil while counts is exact
	zeroBits   uint                   // trailing zero bits of every hash in sample
	decrements int                    // how often all counts were decremented
}

func newValueCounter(columns int) valueCounter {
	limit := max(minCountedValues, min(maxCountedValues, maxCountedInAll/columns))
	return valueCounter{limit: limit, counts: make(map[uint64]*ValueCount)}
}

func (c *valueCounter) add(text string) { c.addMany(text, 1) }

func (c *valueCounter) addMany(text string, records int) {
	hash := xxhash.Sum64String(model.PlainValue(text))
	if c.sample != nil {
		c.sampleHash(hash)
	}
	if found := c.counts[hash]; found != nil {
		found.Records += records
		if found.Value != text {
			found.addSpelling(humanize.Excerpt(text, maxShownBytes))
		}
		return
	}
	if len(c.counts) < c.limit {
		c.counts[hash] = &ValueCount{Value: strings.Clone(humanize.Excerpt(text, maxShownBytes)), Records: records}
		return
	}
	if c.sample == nil {
		c.sample = make(map[uint64]struct{})
		for found := range c.counts {
			c.sampleHash(found)
		}
		c.sampleHash(hash)
	}
	c.decrements++
	for found, value := range c.counts {
		value.Records--
		if value.Records == 0 {
			delete(c.counts, found)
		}
	}
}

// sampleHash adds a hash to the sample if it qualifies, and halves the sample if it is too large.
func (c *valueCounter) sampleHash(hash uint64) {
	if hash&(1<<c.zeroBits-1) != 0 {
		return
	}
	c.sample[hash] = struct{}{}
	for len(c.sample) > 4*c.limit {
		c.zeroBits++
		for found := range c.sample {
			if found&(1<<c.zeroBits-1) != 0 {
				delete(c.sample, found)
			}
		}
	}
}

// summary returns the number of distinct values, whether that is an estimate, and at most limit of the most frequent
// values.
func (c *valueCounter) summary(limit int) (distinct int, estimated bool, frequent []ValueCount) {
	for _, value := range c.counts {
		if value.Records > c.decrements { // A lower count may only mean that the value arrived late.
			frequent = append(frequent, *value)
		}
	}
	slices.SortFunc(frequent, func(a, b ValueCount) int {
		return cmp.Or(b.Records-a.Records, strings.Compare(a.Value, b.Value))
	})
	frequent = frequent[:min(len(frequent), limit)]
	if c.sample == nil {
		return len(c.counts), false, frequent
	}
	return len(c.sample) << c.zeroBits, true, frequent
}

// Names returns the column names, or nil if the first line of the files appears to be a record.
func (p *Profile) Names() (names []string) {
	for _, column := range p.Columns {
		if _, err := strconv.ParseFloat(column.Name, 64); err == nil {
			return nil
		}
		names = append(names, column.Name)
	}
	return names
}

// maxSampled limits the records in the sample of a Profile. maxSampledValues reduces that limit for wide tables.
const (
	maxSampled       = 2048
	maxSampledValues = 1 << 20
)

// sample adds the current record to the sample if its index is a multiple of the stride. When the sample is full, every
// second record is dropped and the stride doubles, so the sample stays evenly spaced over any number of records.
func (p *profiler) sample(indexes []int, values []string) {
	p.stride = max(p.stride, 1)
	if p.Records%p.stride != 0 {
		return
	}
	slot := p.Records / p.stride
	for i, text := range values {
		c := &p.columns[indexes[i]]
		for len(c.sample) < slot { // Earlier records lacked this column.
			c.sample, c.sampleNumbers = append(c.sample, 0), append(c.sampleNumbers, math.NaN())
		}
		hash, number := uint64(0), math.NaN()
		text = strings.TrimSpace(text)
		if text != "" && !c.markers.Missing(text, false) {
			hash = max(xxhash.Sum64String(text), 1)
			if x, ok := parseProfiledNumber(text); ok {
				number = x
			}
			if c.times.count() > c.numNumbers {
				number = c.times.seconds(text)
			}
		}
		c.sample = append(c.sample, hash)
		c.sampleNumbers = append(c.sampleNumbers, number)
	}
	if slot+1 < max(min(maxSampled, maxSampledValues/len(p.columns)), 2) {
		return
	}
	for i := range p.columns {
		c := &p.columns[i]
		kept := 0
		for j := 0; j < len(c.sample); j += 2 {
			c.sample[kept], c.sampleNumbers[kept] = c.sample[j], c.sampleNumbers[j]
			kept++
		}
		c.sample, c.sampleNumbers = c.sample[:kept], c.sampleNumbers[:kept]
	}
	p.stride *= 2
}
