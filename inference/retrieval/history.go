package retrieval

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
)

// History records which items each user has chosen, and how often each item was chosen.
type History struct {
	counts []uint64           // by position in the catalog
	chosen map[uint64][]int32 // ascending positions by user; nil if items may be repeated
}

// NewHistory returns the history of the records in the tables. If repeats is set, it only counts the items.
func NewHistory(m *model.Model, c *model.Catalog, repeats bool, tables ...*dataloader.Table) *History {
	h := &History{counts: make([]uint64, len(c.Keys))}
	if !repeats {
		h.chosen = make(map[uint64][]int32)
	}
	for _, table := range tables {
		in := interactions{table, m.Towers(), c}
		in.each(func(b *model.Batch, record int) {
			item := c.Find(in.itemKey(b, record))
			if item < 0 {
				return
			}
			h.counts[item]++
			if !repeats {
				user := in.user(b, record)
				h.chosen[user] = append(h.chosen[user], int32(item))
			}
		})
	}
	for user, items := range h.chosen {
		slices.Sort(items)
		h.chosen[user] = slices.Compact(items)
	}
	return h
}

// user identifies the user of a record: by its group, or else by its query.
func (in interactions) user(b *model.Batch, record int) uint64 {
	if b.Groups != nil {
		return b.Groups[record]
	}
	return in.query(b, record)
}

// query returns a hash of all inputs of a record except the item. It is comparable across tables.
func (in interactions) query(b *model.Batch, record int) uint64 {
	var hash xxhash.Digest
	var buffer [8]byte
	hash.Reset()
	write := func(data []byte) { _, _ = hash.Write(data) } // Hashing cannot fail.
	width, categories := len(b.Features)/b.Rows, in.table.NumCategories()
	write(raw.Bytes(b.Features[record*width:][:width]))
	for category := range categories {
		if category == in.towers.ItemCategory {
			continue
		}
		first, end := span(b, record*categories+category)
		write(binary.LittleEndian.AppendUint64(buffer[:0], uint64(end-first)))
		for i := first; i < end; i++ {
			write(binary.LittleEndian.AppendUint64(buffer[:0], in.table.Keys()[b.Categories[i]]))
			if b.ListWeights != nil && b.ListWeights[i] != 1 { // A table may omit its weights if all are 1.
				write(raw.Bytes(b.ListWeights[i : i+1]))
			}
		}
	}
	return hash.Sum64()
}

func contains(sorted []int32, item int32) bool {
	_, found := slices.BinarySearch(sorted, item)
	return found
}
