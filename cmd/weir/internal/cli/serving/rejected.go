package serving

import (
	"encoding/binary"
	"fmt"
	"strconv"

	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// rejectionPattern splits a server's error at the number of the record that it blames.
var rejectionPattern = lazyregexp.New(`(?s)^(input "[^"]*", )?record (\d+)([:,].*)`)

// rejection is a server's error about one record of a batch.
type rejection struct {
	index int // in the batch
	// err identifies the record by its file, or by its number among all records of the command.
	err error
}

// rejectionOf reports whether an error blames a record of the batch. preceding is the number of records in earlier batches.
func (b *batch) rejectionOf(err error, preceding int) (r rejection, ok bool) {
	if err == nil {
		return r, false
	}
	match := rejectionPattern().FindStringSubmatch(err.Error())
	if match == nil {
		return r, false
	}
	input, problem := match[1], match[3]
	number, err := strconv.Atoi(match[2])
	if err != nil || number < 1 || number > b.records {
		return r, false
	}
	name := fmt.Sprintf("record %d", preceding+number)
	if b.files != nil {
		name = b.files[number-1]
	}
	return rejection{index: number - 1, err: fmt.Errorf("%s%s%s", input, name, problem)}, true
}

// truncate keeps only the first records of the batch.
func (b *batch) truncate(records int) {
	b.records, b.bytes = records, 0
	for i, input := range b.inputs {
		end := 0
		for range records * input.width() {
			if !input.isNumeric() {
				end += int(binary.LittleEndian.Uint32(b.data[i][end:]))
			}
			end += 4 // a float32, or the length of a string
		}
		b.data[i] = b.data[i][:end]
		b.bytes += end
	}
}
