package kernel

import (
	"fmt"
	"math"
)

// Rows is a matrix whose rows start Stride elements apart in Data. The functions in this file process many short rows
// in one call, in order, so the rows of one matrix may overlap.
type Rows struct {
	Data   []float32
	Stride int
}

func (m Rows) row(r, cols int) []float32 { return m.Data[r*m.Stride:][:cols] }

// checkRows panics unless all matrices have rows×cols elements. It reports whether they are non-empty.
func checkRows(rows, cols int, matrices ...Rows) bool {
	if rows == 0 || cols == 0 {
		return false
	}
	for _, m := range matrices {
		if min(rows, cols, m.Stride) < 0 || len(m.Data) < (rows-1)*m.Stride+cols {
			panic(fmt.Sprintf("kernel: %d elements for %d×%d with stride %d", len(m.Data), rows, cols, m.Stride))
		}
	}
	return true
}

// checkIndexed panics unless table has the rows that indices select. It reports whether they have any elements.
func checkIndexed(table Rows, indices []uint32, cols int) bool {
	if len(indices) == 0 || !checkRows(1, cols, table) {
		return false
	}
	if index := largestIndex(indices); int(index)*table.Stride > len(table.Data)-cols {
		panic(fmt.Sprintf("kernel: %d elements have no row %d with stride %d", len(table.Data), index, table.Stride))
	}
	return true
}

// CopyRows copies src to dst.
func CopyRows(dst, src Rows, rows, cols int) {
	if checkRows(rows, cols, dst, src) {
		copyRows(dst, src, rows, cols)
	}
}

// AddRows adds src to dst.
func AddRows(dst, src Rows, rows, cols int) {
	if checkRows(rows, cols, dst, src) {
		addRows(dst, src, rows, cols)
	}
}

// MaxRows sets each element of dst to the larger of that element and the corresponding element of src, as Go's max does.
func MaxRows(dst, src Rows, rows, cols int) {
	if checkRows(rows, cols, dst, src) {
		maxRows(dst, src, rows, cols)
	}
}

// RouteRows is the backward pass of [MaxRows]. The argument in is one of its inputs, and out holds the maxima. dst is
// laid out like the input, and grad like out. Where the input equals out, RouteRows moves the element of grad to dst and
// leaves 0 in grad. Elsewhere it sets dst to 0.
func RouteRows(dst []float32, in Rows, grad []float32, out Rows, rows, cols int) {
	if checkRows(rows, cols, Rows{dst, in.Stride}, in, Rows{grad, out.Stride}, out) {
		routeRows(dst, in, grad, out, rows, cols)
	}
}

// GatherRows copies row indices[r] of table to row r of dst.
func GatherRows(dst, table Rows, indices []uint32, cols int) {
	if checkRows(len(indices), cols, dst) && checkIndexed(table, indices, cols) {
		gatherRows(dst, table, indices, cols)
	}
}

// ScatterRows adds row r of src to row indices[r] of table.
func ScatterRows(table, src Rows, indices []uint32, cols int) {
	if checkRows(len(indices), cols, src) && checkIndexed(table, indices, cols) {
		scatterRows(table, src, indices, cols)
	}
}

// GatherRecords sets each row of dst to perRecord rows of table, side by side. indices selects them, record by record.
func GatherRecords(dst, table Rows, indices []uint32, perRecord, cols int) {
	if checkRecords(dst, table, indices, perRecord, cols) {
		gatherRecords(dst, table, indices, perRecord, cols)
	}
}

// ScatterRecords is the backward pass of [GatherRecords]: it adds the parts of each row of src to table, in order.
func ScatterRecords(table, src Rows, indices []uint32, perRecord, cols int) {
	if checkRecords(src, table, indices, perRecord, cols) {
		scatterRecords(table, src, indices, perRecord, cols)
	}
}

// checkRecords panics unless indices describes whole records that fit both matrices. It reports whether they have any
// elements.
func checkRecords(records, table Rows, indices []uint32, perRecord, cols int) bool {
	numRecords := len(indices) / max(perRecord, 1)
	checkLengths("records", len(indices), numRecords*perRecord)
	return checkRows(numRecords, perRecord*cols, records) && checkIndexed(table, indices, cols)
}

func gatherRecordsPortable(dst, table Rows, indices []uint32, perRecord, cols int) {
	for r := range len(indices) / perRecord {
		gatherRows(Rows{dst.Data[r*dst.Stride:], cols}, table, indices[r*perRecord:][:perRecord], cols)
	}
}

func scatterRecordsPortable(table, src Rows, indices []uint32, perRecord, cols int) {
	for r := range len(indices) / perRecord {
		scatterRows(table, Rows{src.Data[r*src.Stride:], cols}, indices[r*perRecord:][:perRecord], cols)
	}
}

func copyRowsPortable(dst, src Rows, rows, cols int) {
	for r := range rows {
		copy(dst.row(r, cols), src.row(r, cols))
	}
}

func addRowsPortable(dst, src Rows, rows, cols int) {
	for r := range rows {
		add(dst.row(r, cols), src.row(r, cols))
	}
}

func maxRowsPortable(dst, src Rows, rows, cols int) {
	for r := range rows {
		maxima := dst.row(r, cols)
		for c, x := range src.row(r, cols) {
			maxima[c] = max(maxima[c], x)
		}
	}
}

func routeRowsPortable(dst []float32, in Rows, grad []float32, out Rows, rows, cols int) {
	for r := range rows {
		to, from, maxima := dst[r*in.Stride:][:cols], grad[r*out.Stride:][:cols], out.row(r, cols)
		for c, x := range in.row(r, cols) {
			mask := uint32(0) // The branch would be unpredictable, so masks are faster.
			if x == maxima[c] {
				mask = math.MaxUint32
			}
			g := math.Float32bits(from[c])
			to[c], from[c] = math.Float32frombits(g&mask), math.Float32frombits(g&^mask)
		}
	}
}

func gatherRowsPortable(dst, table Rows, indices []uint32, cols int) {
	for r, index := range indices {
		copy(dst.row(r, cols), table.row(int(index), cols))
	}
}

func scatterRowsPortable(table, src Rows, indices []uint32, cols int) {
	for r, index := range indices {
		add(table.row(int(index), cols), src.row(r, cols))
	}
}
