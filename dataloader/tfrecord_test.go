package dataloader

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"math/bits"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/weir-ml/weir/dataloader/internal/format/tfrecord"
	"github.com/weir-ml/weir/dataloader/internal/tabular"
)

// frame returns a record with its length and checksums.
func frame(data []byte) string {
	head := binary.LittleEndian.AppendUint64(nil, uint64(len(data)))
	head = binary.LittleEndian.AppendUint32(head, frameCRC(head))
	return string(binary.LittleEndian.AppendUint32(append(head, data...), frameCRC(data)))
}

// message returns a length-delimited protobuf field.
func message(number protowire.Number, contents ...[]byte) []byte {
	content := slices.Concat(contents...)
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), content)
}

// example returns a tf.Example that consists of results of feature.
func example(features ...[]byte) []byte { return message(1, features...) }

func feature(name string, kind protowire.Number, list []byte) []byte {
	return message(1, message(1, []byte(name)), message(2, message(kind, list)))
}

func floats(values ...float32) (list []byte) {
	for _, v := range values { // unpacked, as old writers encode it
		list = protowire.AppendFixed32(protowire.AppendTag(list, 1, protowire.Fixed32Type), math.Float32bits(v))
	}
	return list
}

func integers(values ...int64) []byte {
	var packed []byte
	for _, v := range values {
		packed = protowire.AppendVarint(packed, uint64(v))
	}
	return message(1, packed)
}

func TestTFRecordListsBecomeColumns(t *testing.T) {
	content := frame(example(feature("y", 3, integers(-1)), feature("x", 2, floats(1, 2.5, 3)))) +
		frame(example(feature("x", 3, integers(4, 5, 6)), feature("y", 3, integers(2)), feature("more", 1, message(1, []byte("word")))))
	d := Description{Files: []File{writeFile(t, "a.tfrecord", content)}, Label: "y", Ignore: []string{"more", "x1"}, Normalize: "none"}
	d.Test = []File{writeFile(t, "b.tfrecord.gz", content)}
	got := load(t, d)
	if features := got.sets[0].features; !slices.Equal(features, []float32{1, 3, 4, 6}) || !slices.Equal(got.schema.Classes, []string{"-1", "2"}) {
		t.Errorf("%v, schema %+v", features, got.schema)
	}
}

func TestInvalidTFRecordsAreRejected(t *testing.T) {
	valid := frame(example(feature("x", 2, floats(1)), feature("y", 3, integers(1))))
	corrupt := []byte(valid + valid)
	corrupt[len(corrupt)-6] ^= 1
	hugeLength := binary.LittleEndian.AppendUint64(nil, 1<<60)
	hugeLength = binary.LittleEndian.AppendUint32(hugeLength, frameCRC(hugeLength))
	checkRejected(t, []invalidFile{
		{"a.tfrecord", valid + valid[:len(valid)-1], "a.tfrecord, record 1 at byte 44: the file is truncated in the middle of the record"},
		{"a.tfrecord", valid + valid[:5], "a.tfrecord, record 1 at byte 44: the file is truncated in the middle of the record"},
		{"a.tfrecord", string(corrupt), "a.tfrecord, record 1 at byte 44: checksum mismatch in the record; the file is damaged"},
		{"a.tfrecord", valid + "x" + valid, "a.tfrecord, record 1 at byte 44: checksum mismatch in the record length"},
		{"a.tfrecord", "x,y\n1,2\n1,2\n1,2\n", "a.tfrecord is not a TFRecord file"},
		{"a.tfrecord", valid + string(hugeLength), "record 1 at byte 44: the record is too large: got 1152921504606846976 bytes, the limit is 64 MiB"},
		{"a.tfrecord", valid + frame(example(feature("x", 2, floats(1, 2)))), `feature "x" has 2 values, but had 1 in an earlier record`},
		{"a.tfrecord", frame([]byte("hello")), "not a tf.Example"},
	})
}

func FuzzTFRecord(f *testing.F) {
	f.Add([]byte(frame(example(feature("x", 2, floats(1, 2)), feature("y", 3, integers(1))))), false)
	f.Add(example(feature("x", 2, floats(1, 2)), feature("y", 3, integers(1)), feature("z", 1, message(1, []byte("a")))), true)
	f.Fuzz(func(t *testing.T, content []byte, framed bool) {
		if framed { // Otherwise the checksums would reject nearly all input before it reaches the example decoder.
			content = []byte(frame(content))
		}
		checkRows(t, func() (*tabular.RowReader, error) {
			return tfrecord.NewReader("fuzz", strings.NewReader(string(content)))
		})
	})
}

// frameCRC returns the masked CRC-32C that TFRecord uses.
func frameCRC(data []byte) uint32 {
	return bits.RotateLeft32(crc32.Checksum(data, castagnoli), -15) + 0xa282ead8
}
