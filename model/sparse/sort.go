package sparse

import "math/bits"

// maxInsertionKeys is the number of keys up to which an insertion sort is faster than another pass of a radix sort.
const maxInsertionKeys = 48

// SortKeys sorts keys in place, and moves the elements of rows along with them. rows is nil or as long as keys. The order
// of equal keys is unspecified. It takes linear time, and allocates nothing.
// Source: McIlroy, Bostic and McIlroy 1993, "Engineering Radix Sort" (American flag sort).
func SortKeys(keys []uint64, rows []uint32) {
	if len(keys) <= maxInsertionKeys {
		for i := range keys {
			for j := i; j > 0 && keys[j] < keys[j-1]; j-- {
				swap(keys, rows, j, j-1)
			}
		}
		return
	}
	var differing uint64
	for _, key := range keys {
		differing |= key ^ keys[0]
	}
	if differing == 0 {
		return
	}
	shift := max(bits.Len64(differing)-8, 0) // The digit is the first 8 bits after the common prefix.
	var next, ends [256]int                  // by digit: the part of its range that is not filled yet
	for _, key := range keys {
		ends[byte(key>>shift)]++
	}
	for digit := 1; digit < len(ends); digit++ {
		next[digit] = ends[digit-1]
		ends[digit] += ends[digit-1]
	}
	first := 0
	for digit, end := range ends {
		// Each swap puts one key into its range. A sweep, unlike a cycle, does not wait for the key that it receives.
		for next[digit] < end {
			for i := next[digit]; i < end; i++ {
				target := &next[byte(keys[i]>>shift)]
				swap(keys, rows, i, *target)
				*target++
			}
		}
		if end-first > 1 && rows == nil {
			SortKeys(keys[first:end], nil)
		} else if end-first > 1 {
			SortKeys(keys[first:end], rows[first:end])
		}
		first = end
	}
}

func swap(keys []uint64, rows []uint32, i, j int) {
	keys[i], keys[j] = keys[j], keys[i]
	if rows != nil {
		rows[i], rows[j] = rows[j], rows[i]
	}
}
