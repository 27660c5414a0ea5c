// Package rowserver serves embedding tables that are too large for the heap of one process. A [FileCache] maps row files
// from the node's disk. [Peers] reads the rows that other processes hold, and [Respond] serves such lookups.
//
// A lookup is a mux request that names the version with its digest. All numbers are little-endian:
//
//	request   n keys as uint64, then the index of the table as uint32 unless it is 0
//	response  n rows as float32, then one byte for each key: 1 if it has no row, otherwise 0
//
// A row that cannot be read is an error. A row of zeros is substituted only if the shard that is responsible for the key
// does not have it (SH3).
package rowserver

import (
	"context"
	"encoding/binary"
	"net/http"
	"slices"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/internal/kernel/raw"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/rowfile"
)

// maxLookupBytes bounds the request and the response of one lookup together.
const maxLookupBytes = 4 << 20

func maxLookupKeys(dimension int) int { return max(maxLookupBytes/(8+4*dimension+1), 1) }

// encodeLookup returns the request for some keys of a table.
func encodeLookup(table int, keys []uint64) []byte {
	if table == 0 {
		return raw.Bytes(keys)
	}
	return binary.LittleEndian.AppendUint32(slices.Clip(raw.Bytes(keys)), uint32(table))
}

// Respond serves a lookup from a part of a model's tables.
func Respond(ctx context.Context, readers []model.RowReader, tables []model.Table, part rowfile.Part, request []byte) (*protocol.Answer, error) {
	n, table := len(request)/8, uint32(0)
	if len(request)%8 == 4 {
		request, table = request[:8*n], binary.LittleEndian.Uint32(request[8*n:])
	}
	if int64(table) >= int64(len(tables)) {
		return nil, protocol.Errorf(http.StatusBadRequest, "lookup: the model has no table %d", table)
	}
	rows, dimension := readers[table], tables[table].Dimension
	if len(request)%8 != 0 || n > maxLookupKeys(dimension) {
		return nil, protocol.Errorf(http.StatusBadRequest, "lookup: invalid size of %d bytes", len(request))
	}
	keys := make([]uint64, n)
	copy(raw.Bytes(keys), request)
	for _, key := range keys {
		if !part.Has(key) {
			return nil, protocol.Errorf(http.StatusBadRequest, "lookup: key %#x does not belong to shard %d of %d", key, part.Index, part.Count)
		}
	}
	buffer := make([]float32, n*dimension+(n+3)/4)
	body := raw.Bytes(buffer)[:n*(4*dimension+1)]
	if err := rows.ReadRows(ctx, buffer[:n*dimension], keys, func(i int) { body[4*n*dimension+i] = 1 }); err != nil {
		return nil, err
	}
	return &protocol.Answer{Code: http.StatusOK, Header: protocol.Header{JSONBytes: -1}, Body: body}, nil
}
