package engine

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"fmt"
	"io"
	"slices"
)

// Pack encodes one list of orders per allocation as gzipped, line-wrapped base64, so that a job script can hold the
// orders of a large gang.
func Pack(orders [][][]byte) (string, error) {
	var packed bytes.Buffer
	compressed := gzip.NewWriter(&packed)
	for _, allocation := range orders {
		fmt.Fprintf(compressed, "[%s]\n", bytes.Join(allocation, []byte(","))) // writes to a bytes.Buffer cannot fail
	}
	if err := compressed.Close(); err != nil {
		return "", fmt.Errorf("engine: encode task specs: %w", err)
	}
	const width = 120
	lines := slices.Collect(slices.Chunk(base64.StdEncoding.AppendEncode(nil, packed.Bytes()), width))
	return string(bytes.Join(lines, []byte("\n"))), nil
}

// Unpack decodes the output of Pack to one JSON list of orders per allocation. It passes plain JSON through unchanged.
func Unpack(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReader(r)
	if first, err := buffered.Peek(1); err != nil || first[0] == '{' || first[0] == '[' {
		return buffered, nil // the caller's next read returns any error
	}
	compressed, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, buffered))
	if err != nil {
		return nil, fmt.Errorf("engine: decode task specs: %w", err)
	}
	return compressed, nil
}
