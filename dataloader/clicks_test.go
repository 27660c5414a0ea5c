package dataloader

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/weir-ml/weir/internal/edition"
)

// clickCardinalities are those of 'weir bench clicks'.
var clickCardinalities = []float64{
	25e6, 40e3, 17e3, 7e3, 20e3, 3, 7e3, 1500, 60, 15e6, 300e3, 400e3, 10, 2e3, 12e3, 150, 4, 1e3, 14, 30e6, 4e6, 20e6, 600e3, 13e3, 100, 36,
}

const numClickCounts = 13

// clicksTSV returns a log in Criteo's layout, whose values follow Zipf's law.
func clicksTSV(random *rand.Rand, records int) (text []byte) {
	rank := func(n float64) uint32 { return uint32(math.Exp(random.Float64() * math.Log(n+1))) }
	for range records {
		text = append(text, "0001"[random.IntN(4)])
		for column := range numClickCounts + len(clickCardinalities) {
			text = append(text, '\t')
			switch {
			case column%3 == 0 && random.IntN(100) < 5+column:
			case column < numClickCounts:
				text = fmt.Append(text, rank(float64(int(16)<<column))-1)
			default:
				text = fmt.Appendf(text, "%08x", (rank(clickCardinalities[column-numClickCounts])+uint32(column)<<25)*0x9e3779b1)
			}
		}
		text = append(text, '\n')
	}
	return text
}

// clicksOf returns the split of 'weir bench clicks'.
func clicksOf(files ...File) Description {
	d := Description{Edition: edition.Newest, Files: files, Label: "click", Header: []string{"click"}, Holdout: 0.1}
	for i := range numClickCounts {
		d.Header, d.Categories = append(d.Header, fmt.Sprint("I", i+1)), append(d.Categories, fmt.Sprintf("log(I%d)", i+1))
	}
	for i := range clickCardinalities {
		d.Header, d.Categories = append(d.Header, fmt.Sprint("C", i+1)), append(d.Categories, fmt.Sprint("C", i+1))
	}
	return d
}

// BenchmarkSplit decodes files into blocks on one thread, and derives their statistics.
func BenchmarkSplit(b *testing.B) {
	const records = 300_000
	for name, describe := range map[string]func(*rand.Rand, *memoryFiles) Description{
		"clicks": func(random *rand.Rand, files *memoryFiles) Description {
			return clicksOf(files.add("1.tsv", clicksTSV(random, records)))
		},
		"orders": func(random *rand.Rand, files *memoryFiles) Description {
			d := ordersOf(files.add("1.csv", ordersCSV(random, records, "")))
			d.Categories, d.Ignore = append(d.Categories, "city * hour(time)", "elapsed(time)"), []string{"stars", "size", "visit"}
			return d
		},
		"sales": func(random *rand.Rand, files *memoryFiles) Description {
			d := ordersOf(files.add("1.csv", ordersCSV(random, records, "")))
			d.Categories, d.Ignore = []string{"user", "city * hour(time)", "elapsed(time)", "visit", "hash(user, 50)"}, []string{"stars", "size", "tags"}
			return d
		},
	} {
		b.Run(name, func(b *testing.B) {
			files := new(memoryFiles)
			d := describe(rand.New(rand.NewPCG(1, 2)), files)
			b.SetBytes(d.Files[0].Bytes)
			b.ReportAllocs()
			for b.Loop() {
				d.Blocks = &BlockCache{Store: newMemoryBlocks()}
				if _, err := Divide(b.Context(), files.open, d); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
