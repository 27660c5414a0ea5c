package dataloader

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"hash/crc32"
	"strconv"

	"github.com/weir-ml/weir/dataloader/internal/block"
	"github.com/weir-ml/weir/dataloader/internal/dictionary"
	"github.com/weir-ml/weir/internal/kernel"
)

// tableHeader is the start of a table file. It is followed by the sections, each aligned to 64 bytes and laid out as
// in Table. The file ends with Magic again. All numbers are little-endian.
type tableHeader struct {
	Magic      [8]byte
	Targets    uint64 // numeric labels per record; 0 if the label is a class
	Records    uint64
	Features   uint64 // per record
	Categories uint64 // per record
	Weights    uint64 // per record: 0 or 1
	Groups     uint64 // per record: 0 or 1
	Bags       uint64 // values in the bags section
	Indexes    uint64 // values in the categories section
	Keys       uint64
	Inline     uint64 // inline keys per value of the categories section: 0 or 1
	Raw        uint64 // raw values per record
	RawBytes   uint64
	Weighted   uint64              // list weights per value of the categories section: 0 or 1
	Sums       [numSections]uint32 // CRC-32C of each section
	Sum        uint32              // CRC-32C of the preceding header bytes
}

// The sections of a table file, in order.
const (
	featuresSection = iota
	labelsSection   // or targets
	weightsSection
	groupsSection
	bagsSection
	categoriesSection
	keysSection
	inlineKeysSection
	rawOffsetsSection
	rawSection
	listWeightsSection
	numSections
)

const (
	sectionAlignment = 64
	maxTableValues   = maxTableBytes / 4
)

// tableMagic ends in the format version. Increment that for any change that yields a different table from the same
// files: to this layout, to the derivation of keys, or to number parsing.
var tableMagic = [8]byte([]byte("weirtab5"))

var errCorruptTable = errors.New("the table file is damaged")

// sections returns the offset and size of each section. The extra offset is the end of the last section.
func (h *tableHeader) sections() (offsets [numSections + 1]int64, sizes [numSections]int64) {
	sizes = [numSections]int64{
		4 * int64(h.Records*h.Features), 4 * int64(h.Records*max(h.Targets, 1)), 4 * int64(h.Records*h.Weights), 8 * int64(h.Records*h.Groups),
		4 * int64(h.Bags), 4 * int64(h.Indexes), 8 * int64(h.Keys), 8 * int64(h.Indexes*h.Inline),
		0, int64(h.RawBytes), 4 * int64(h.Indexes*h.Weighted),
	}
	if h.Raw > 0 {
		sizes[rawOffsetsSection] = 8 * int64(h.Records*h.Raw+1)
	}
	offsets[0] = align(int64(binary.Size(h)))
	for i, size := range sizes {
		offsets[i+1] = align(offsets[i] + size)
	}
	return offsets, sizes
}

func align(offset int64) int64 {
	return (offset + sectionAlignment - 1) / sectionAlignment * sectionAlignment
}

// Name returns the cache key of the dataset's table: a digest of the files' contents and of all settings that affect
// decoding. It is empty if a file has no SHA-256.
func (d Dataset) Name() string {
	for _, f := range d.Files {
		if f.SHA256 == "" || (f.Labels != nil && f.Labels.SHA256 == "") {
			return ""
		}
	}
	format := string(tableMagic[:])
	if d.Decoding != nil { // The table is built from blocks, and is only as trustworthy as they are.
		format += strconv.Itoa(block.Format)
	}
	description, err := json.Marshal(struct {
		Format   string
		Numerics string
		Dataset  Dataset
	}{format, kernel.Numerics, d})
	if err != nil {
		return "" // The dataset has a non-finite number, so Describe did not produce it.
	}
	sum := sha256.Sum256(description)
	return hex.EncodeToString(sum[:])
}

// Write decodes a dataset like Open, but writes the table to a new file for Map. It keeps no records in memory. It
// keeps the distinct keys, at up to 100 bytes each, unless file is a ScratchFile.
func Write(ctx context.Context, open Opener, d Dataset, file TableFile) error {
	b, err := newTableBuilder(d)
	if err != nil {
		return err
	}
	h := tableHeader{Magic: tableMagic, Records: uint64(d.Records), Features: uint64(len(d.Schema.Features)), Categories: uint64(len(d.Schema.Categories))}
	if hasLists(b.categoryDefs) {
		h.Bags = h.Records*h.Categories + 1
	}
	if d.Schema.IsNumber() {
		h.Targets = uint64(d.Schema.NumTargets())
	}
	if d.HasWeights() {
		h.Weights = 1
	}
	if d.Schema.Group != "" {
		h.Groups = 1
	}
	// Only the sizes of the last sections depend on the data, and those sections are written one after the other.
	offsets, _ := h.sections()
	b.features.file, b.features.offset = file, offsets[featuresSection]
	b.labels.file, b.labels.offset = file, offsets[labelsSection]
	b.targets.file, b.targets.offset = file, offsets[labelsSection]
	b.weights.file, b.weights.offset = file, offsets[weightsSection]
	b.groups.file, b.groups.offset = file, offsets[groupsSection]
	b.bagOffsets.file, b.bagOffsets.offset = file, offsets[bagsSection]
	b.categories.file = file
	b.categories.offset = offsets[categoriesSection]
	if file, ok := file.(ScratchFile); ok {
		b.dictionary.NewScratch = func() (dictionary.Scratch, error) { return file.Scratch() }
	}
	b.listPass = checkListWeights
	if err := b.readFiles(ctx, open); err != nil {
		return err
	}
	h.Indexes = uint64(b.categories.written / 4)
	h.Keys = uint64(b.keys.written / 8)
	if b.dictionary.Spilled() {
		h.Inline = 1
	}
	h.Raw = uint64(len(d.Schema.Raw))
	offsets, _ = h.sections()
	b.rawOffsets.file = file
	b.rawOffsets.offset = offsets[rawOffsetsSection]
	b.raw.file, b.raw.offset = file, offsets[rawSection]
	if err := b.readRaw(ctx, open, d.Records); err != nil {
		return err
	}
	h.RawBytes = b.rawEnd
	offsets, _ = h.sections()
	if err := errors.Join(b.features.flush(), b.labels.flush(), b.targets.flush(), b.weights.flush(), b.groups.flush(),
		b.bagOffsets.flush(), b.rawOffsets.flush(), b.raw.flush()); err != nil {
		return err
	}
	h.Sums = [numSections]uint32{
		b.features.sum, b.labels.sum, b.weights.sum, b.groups.sum, b.bagOffsets.sum, b.categories.sum, b.keys.sum,
		b.inlineKeys.sum, b.rawOffsets.sum, b.raw.sum,
	}
	if b.needsListWeights {
		h.Weighted = 1
		offsets, _ = h.sections()
		if h.Sums[listWeightsSection], err = b.writeListWeights(ctx, open, file, offsets[listWeightsSection]); err != nil {
			return err
		}
	}
	if d.Schema.IsNumber() {
		h.Sums[labelsSection] = b.targets.sum
	}
	content, err := binary.Append(nil, binary.LittleEndian, h)
	if err != nil {
		return err
	}
	body := content[:len(content)-4]
	binary.LittleEndian.PutUint32(content[len(body):], crc32.Checksum(body, castagnoli))
	if _, err := file.WriteAt(content, 0); err != nil {
		return err
	}
	_, err = file.WriteAt(tableMagic[:], offsets[numSections])
	return err
}

// readTableHeader validates the header of a table file, including the file's length, and returns it.
func readTableHeader(content []byte) (h tableHeader, err error) {
	length := binary.Size(h)
	if len(content) < length {
		return h, errCorruptTable
	}
	if _, err := binary.Decode(content, binary.LittleEndian, &h); err != nil {
		return h, err
	}
	if h.Magic != tableMagic || h.Sum != crc32.Checksum(content[:length-4], castagnoli) {
		return h, errCorruptTable
	}
	for _, n := range []uint64{h.Records, h.Features, h.Categories, h.Bags, h.Indexes, h.Keys, h.Raw, h.RawBytes / 4} {
		if n > maxTableValues {
			return h, errCorruptTable
		}
	}
	if h.Records > maxTableValues/max(h.Features, h.Categories, h.Raw, h.Targets, 1) || h.Weights > 1 || h.Groups > 1 || h.Weighted > 1 || h.Inline > 1 {
		return h, errCorruptTable
	}
	if hasLists := h.Bags == h.Records*h.Categories+1; !hasLists && (h.Bags > 0 || h.Indexes != h.Records*h.Categories) {
		return h, errCorruptTable
	}
	if offsets, _ := h.sections(); offsets[numSections]+int64(len(tableMagic)) != int64(len(content)) {
		return h, errCorruptTable
	}
	return h, nil
}

// Map returns the table in the content of a file that Write produced, without copying it. The content must be aligned
// to 64 bytes, as a mapped file is, and must not change while the table or anything it returned is in use. Map checks
// only the header: other corruption, which Verify detects, can make the table panic.
func Map(content []byte) (*Table, error) {
	h, err := readTableHeader(content)
	if err != nil {
		return nil, err
	}
	offsets, sizes := h.sections()
	section := func(i int) []byte { return content[offsets[i]:][:sizes[i]:sizes[i]] }
	t := &Table{
		records: int(h.Records), width: int(h.Features), features: valuesIn[float32](section(featuresSection)),
		numCategories: int(h.Categories), categories: valuesIn[uint32](section(categoriesSection)), keys: valuesIn[uint64](section(keysSection)),
		numRaw: int(h.Raw), rawOffsets: valuesIn[uint64](section(rawOffsetsSection)), raw: section(rawSection),
	}
	if h.Targets > 0 {
		t.targets = valuesIn[float32](section(labelsSection))
		t.numTargets = int(h.Targets)
	} else {
		t.labels = valuesIn[int32](section(labelsSection))
	}
	if h.Bags > 0 {
		t.bagOffsets = valuesIn[uint32](section(bagsSection))
	}
	if h.Inline > 0 {
		t.inlineKeys = valuesIn[uint64](section(inlineKeysSection))
	}
	if h.Weighted > 0 {
		t.listWeights = valuesIn[float32](section(listWeightsSection))
	}
	if h.Weights > 0 {
		t.weights = valuesIn[float32](section(weightsSection))
	}
	if h.Groups > 0 {
		t.groups = valuesIn[uint64](section(groupsSection))
	}
	return t, nil
}

// Verify checks all checksums of a file that Write produced.
func Verify(content []byte) error {
	h, err := readTableHeader(content)
	if err != nil {
		return err
	}
	offsets, sizes := h.sections()
	for i, sum := range h.Sums {
		if crc32.Checksum(content[offsets[i]:offsets[i]+sizes[i]], castagnoli) != sum {
			return errCorruptTable
		}
	}
	return nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)
