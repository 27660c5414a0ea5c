package kernel

import "slices"

// AddToHistograms adds pairs[row] to histograms[j][bins[row*stride+j]], for each of the rows and each histogram j.
func AddToHistograms(histograms [][256][2]int64, bins []uint8, stride int, pairs [][2]int32, rows []int32) {
	// The histograms of a pass fit in the L1 cache, and the rows of a block stay in the L2 cache for the next pass.
	const histogramsPerPass, blockRows = 8, 1024
	if stride < len(histograms) || len(bins) != stride*len(pairs) {
		panic("kernel: the bins do not match the histograms and pairs")
	}
	for block := range slices.Chunk(rows, blockRows) {
		for _, row := range block {
			_ = pairs[row] // The assembly does not check bounds.
		}
		for j := 0; j < len(histograms); j += histogramsPerPass {
			addToHistograms(histograms[j:min(j+histogramsPerPass, len(histograms))], bins[j:], stride, pairs, block)
		}
	}
}

func addToHistogramsPortable(histograms [][256][2]int64, bins []uint8, stride int, pairs [][2]int32, rows []int32) {
	for ; len(histograms) >= 4; histograms, bins = histograms[4:], bins[4:] {
		four := (*[4][256][2]int64)(histograms)
		for _, row := range rows {
			bin, x, y := (*[4]uint8)(bins[int(row)*stride:]), int64(pairs[row][0]), int64(pairs[row][1])
			addPair(&four[0][bin[0]], x, y)
			addPair(&four[1][bin[1]], x, y)
			addPair(&four[2][bin[2]], x, y)
			addPair(&four[3][bin[3]], x, y)
		}
	}
	for j := range histograms {
		for _, row := range rows {
			addPair(&histograms[j][bins[int(row)*stride+j]], int64(pairs[row][0]), int64(pairs[row][1]))
		}
	}
}

func addPair(sum *[2]int64, x, y int64) {
	sum[0] += x
	sum[1] += y
}
