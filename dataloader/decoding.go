package dataloader

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"math/bits"
	"reflect"
	"slices"

	"github.com/weir-ml/weir/dataloader/internal/block"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/model"
)

// Decoding holds the settings with which the files of a large dataset are decoded into blocks (D22). They are those of the
// split, which precede its statistics. A reader with other settings uses the same blocks if they give the same records.
type Decoding struct {
	// BlockRecords is the number of records in each block but the last one of a file.
	BlockRecords int `json:"block_records"`

	// Numbers are the numeric columns: the features, followed by any numeric labels. Optional marks those that may be missing.
	Numbers  []string `json:"numbers,omitempty"`
	Optional []bool   `json:"optional,omitempty"`
	// Label is empty unless the label has classes. The remaining fields are those of model.Schema.
	Label      string   `json:"label,omitempty"`
	Classes    []string `json:"classes,omitempty"`
	Threshold  *float32 `json:"threshold,omitempty"`
	Categories []string `json:"categories,omitempty"`
	Zone       string   `json:"zone,omitempty"`
	ListGaps   bool     `json:"list_gaps,omitempty"`
	Quantities []string `json:"quantities,omitempty"`
	Weight     string   `json:"weight,omitempty"`
	Group      string   `json:"group,omitempty"`
	// SkipsInvalid is set if a file may have invalid records.
	SkipsInvalid bool `json:"skips_invalid,omitempty"`
}

// blockBytes is the size of a block's records in a Table. Blocks are large enough for an object store, and small enough for a
// worker to hold two shuffle windows. Tests lower it.
var blockBytes int64 = 512 << 10

// listValues is the length that the size of a record assumes for a list.
const listValues = 64

// blockRecords returns the number of records in a block, a power of two. It does not depend on the format of the files.
func blockRecords(features int, categories []model.Category) int {
	return min(1<<bits.Len64(uint64(blockBytes/assumedRecordBytes(features, categories))), tabular.MaxBatchRecords)
}

func assumedRecordBytes(features int, categories []model.Category) int64 {
	values := len(categories)
	for _, c := range categories {
		if c.IsList() {
			values += listValues
		}
	}
	return recordBytes(features, values)
}

// decodingOf returns the settings of a bound layout. It takes the definitions of the categories from schema.
func decodingOf(l *tabular.Layout, schema *model.Schema, blockRecords int) *Decoding {
	d := &Decoding{
		BlockRecords: blockRecords, Classes: l.Classes, Threshold: l.Threshold, Weight: l.Weight, Group: l.Group,
		Categories: schema.Categories, Zone: schema.Zone, ListGaps: schema.ListGaps, Quantities: l.Quantities,
	}
	d.SkipsInvalid = l.Bad != nil && l.Bad.Allowed > 0
	for i, column := range l.Features {
		d.Numbers = append(d.Numbers, l.Header[column])
		d.Optional = append(d.Optional, l.IsAllowedMissing(i, tabular.MissingNumber))
	}
	if l.Label >= 0 {
		d.Label = l.Header[l.Label]
	}
	if l.NumericLabels && !slices.Contains(d.Quantities, d.Label) {
		d.Quantities = append(slices.Clip(d.Quantities), d.Label)
	}
	return d
}

// probeLayout returns a layout that has every column, so that a binder reveals what it would read.
func probeLayout(name string, rules tabular.Rules) *tabular.Layout {
	l, _ := tabular.NewLayout(name, nil) // Only a header can be invalid.
	l.Rules, l.Markers, l.OpenEnded = rules, rules.MissingMarkers(), true
	l.Transcoder = new(tabular.Transcoder)
	return &l
}

// decoder is a Decoding whose categories are parsed.
type decoder struct {
	*Decoding
	edition    edition.Edition
	categories []model.Category
	shape      block.Shape
}

func (d *Decoding) parse(e edition.Edition) (*decoder, error) {
	categories, err := model.Schema{Edition: e, Zone: d.Zone, ListGaps: d.ListGaps}.ParseCategories(d.Categories)
	if err != nil {
		return nil, err
	}
	if d.BlockRecords < 1 || d.BlockRecords > tabular.MaxBatchRecords {
		return nil, errors.New("dataset: invalid number of records per block")
	}
	shape := block.Shape{Numbers: len(d.Numbers), HasLabel: d.Label != "", HasWeight: d.Weight != "", HasGroup: d.Group != ""}
	for _, c := range categories {
		shape.IsList = append(shape.IsList, c.IsList())
		shape.HasListWeights = shape.HasListWeights || slices.ContainsFunc(c.Terms, model.Term.KeepsGaps)
		if c.IsElapsed() {
			shape.Times++
		}
	}
	return &decoder{d, e, categories, shape}, nil
}

// bind makes a file's reader decode the columns.
func (d *decoder) bind(l *tabular.Layout, e *block.Encoder, s *fileSummary) error {
	l.Threshold, l.Optional, l.Weight, l.Group = d.Threshold, d.Optional, d.Weight, d.Group
	l.Classes, l.Quantities, l.NumericLabels = d.Classes, d.Quantities, slices.Contains(d.Quantities, d.Label)
	listed := newClassIndex(d.edition, d.Classes)
	l.Classify = func(label string) (int32, error) {
		if _, isListed := listed.find(label); !isListed && d.Classes != nil {
			return 0, errUnlistedClass(label, d.Classes)
		}
		if class := e.Classify(label); class < maxSpellings {
			return class, nil
		}
		return 0, &tabular.ClassError{Err: errManyClasses}
	}
	if err := errors.Join(l.Bind(d.Label, false, d.Numbers), l.BindCategories(d.categories)); err != nil {
		return err
	}
	l.CountSpellings(func(column string) *model.Spellings { return entryOf(s.Spellings, column) })
	for i := range l.Categories.NumColumns() {
		l.Traits = append(l.Traits, entryOf(s.Traits, l.CategoryColumn(i)))
	}
	return nil
}

// name returns the name under which the blocks of a file are stored. It covers everything that they derive from.
func (d *Decoding) name(f File, rules tabular.Rules) string {
	format, _ := f.format() // The file's reader reports the error.
	settings := *d
	settings.SkipsInvalid = false // It decides only whether a file with an invalid record gets blocks.
	return digestOf(block.Format, f.SHA256, format, hasExtension(f.Path, ".json"), f.Options, rules.Edition, rules.GivenHeader, rules.MissingValues, settings)
}

// digestOf returns a digest of settings that came from JSON.
func digestOf(values ...any) string {
	content, err := json.Marshal(values)
	if err != nil {
		panic(err) // Different files must never share a name.
	}
	sum := sha256.Sum256(content)
	return hex.EncodeToString(sum[:20])
}

// project returns how the blocks of a file yield the records that a reader with the layout l would parse. It reports false
// if they cannot, for example because the reader would reject a record.
func (d *decoder) project(l *tabular.Layout, index *fileIndex) (*block.Projection, bool) {
	p := &block.Projection{Weights: l.Weight != "", Groups: l.Group != "", Counts: l.Categories.HasLists(), ListWeights: l.Categories.HasWeights()}
	if (p.Weights && l.Weight != d.Weight) || (p.Groups && l.Group != d.Group) || len(index.HasMissing) != len(d.Numbers) {
		return nil, false
	}
	if !d.SkipsInvalid && len(index.Invalid.Indexes) > 0 { // The parser's error has advice.
		return nil, false
	}
	positions := make(map[string]int, len(d.Numbers))
	for i, name := range d.Numbers {
		positions[name] = i
	}
	for i, column := range l.Features {
		position, exists := positions[l.Header[column]]
		if !exists || (index.HasMissing[position] && !l.IsAllowedMissing(i, tabular.MissingNumber)) {
			return nil, false
		}
		p.Numbers = append(p.Numbers, position)
	}
	for _, c := range l.Definitions {
		decoded := c.AcceptingLocalTimes()
		position := slices.IndexFunc(d.categories, func(own model.Category) bool { return reflect.DeepEqual(own, decoded) })
		if position < 0 || !d.agreesOnPlaceholders(c, l.Quantities, index) || rejectsLocalTimes(c, index) {
			return nil, false
		}
		p.Categories = append(p.Categories, position)
		if c.IsElapsed() {
			p.Times = append(p.Times, len(slices.DeleteFunc(slices.Clone(d.categories[:position]), func(c model.Category) bool { return !c.IsElapsed() })))
		}
	}
	return p, l.Label < 0 || d.agreesOnLabels(l, index)
}

// agreesOnPlaceholders reports whether a category has the same keys for a reader that takes the given columns for quantities.
func (d *decoder) agreesOnPlaceholders(c model.Category, quantities []string, index *fileIndex) bool {
	return !slices.ContainsFunc(c.Terms, func(t model.Term) bool {
		traits := index.Traits[t.Column]
		mayHaveOne := traits == nil || traits.HasPlaceholder || traits.HasWords
		return mayHaveOne && slices.Contains(quantities, t.Column) != slices.Contains(d.Quantities, t.Column)
	})
}

// agreesOnLabels reports whether a reader accepts the labels of all records. It classifies them in their order in the file.
func (d *decoder) agreesOnLabels(l *tabular.Layout, index *fileIndex) bool {
	if l.Header[l.Label] != d.Label || !reflect.DeepEqual(l.Threshold, d.Threshold) {
		return false
	}
	for _, label := range index.Labels {
		if d.Threshold == nil { // Otherwise the label is already the name of a class.
			if _, err := l.Class(label); err != nil {
				return false
			}
		}
		if _, err := l.Classify(label); err != nil {
			return false
		}
	}
	return true
}
