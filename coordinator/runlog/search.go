package runlog

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"
)

// Search returns the number of lines that contain text, and the positions of the first limit of them. It ignores case
// unless text contains an uppercase letter.
func (s *Selection) Search(ctx context.Context, text string, limit int) (total uint64, positions []uint64, err error) {
	if text == "" {
		return 0, nil, nil
	}
	pattern := newNeedle(text)
	hits := make([][][]uint32, len(s.tasks)) // matching line indexes, by task and chunk
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxParallelReads)
	for i, t := range s.tasks {
		if s.selected != nil && !s.selected[i] {
			continue
		}
		hits[i] = make([][]uint32, len(t.chunks))
		for n, chunk := range t.chunks {
			group.Go(func() error {
				content, err := ReadChunk(ctx, s.store, chunk.key)
				if err != nil {
					return fmt.Errorf("read logs: %w", err)
				}
				hits[i][n] = pattern.matchLines(content, chunk.first)
				return nil
			})
		}
	}
	if err := group.Wait(); err != nil {
		return 0, nil, err
	}
	found := make([][]uint64, len(s.tasks)) // a bitmap of matching lines per task
	for i := range hits {
		for _, line := range slices.Concat(hits[i]...) {
			if found[i] == nil {
				found[i] = make([]uint64, s.tasks[i].lines/64+1)
			}
			found[i][line/64] |= 1 << (line % 64)
			total++
		}
	}
	s.forEachSpan(1, func(p selectedSpan) bool {
		words := found[p.task]
		for n := uint32(0); words != nil && n < p.lines && len(positions) < limit; n++ {
			line := p.first + n
			rest := words[line/64] >> (line % 64)
			if rest == 0 { // Skip the rest of this word.
				n += 63 - line%64
				continue
			}
			n += uint32(bits.TrailingZeros64(rest))
			if n < p.lines {
				positions = append(positions, p.position+uint64(n))
			}
		}
		return len(positions) < limit
	})
	return total, positions, nil
}

// needle is a search string.
type needle struct {
	text  string
	exact bool
	// encoded is the JSON-escaped text, for searching raw chunks. It is nil if the search needs non-ASCII case folding.
	encoded []byte
}

func newNeedle(text string) needle {
	n := needle{text: text, exact: strings.ToLower(text) != text}
	encoded, err := json.Marshal(text)
	ascii := strings.IndexFunc(text, func(r rune) bool { return r >= utf8.RuneSelf }) < 0
	if err == nil && (n.exact || ascii) {
		n.encoded = encoded[1 : len(encoded)-1]
	}
	return n
}

// matchLines returns the indexes of the chunk's lines that contain the text, offset by first.
func (n needle) matchLines(chunk []byte, first uint32) (lines []uint32) {
	folded := chunk
	if !n.exact {
		folded = lowerASCII(chunk)
	}
	for line, offset := first, 0; offset < len(chunk); line++ {
		if n.encoded != nil { // Skip to the next candidate line without decoding.
			hit := bytes.Index(folded[offset:], n.encoded)
			if hit < 0 {
				break
			}
			line += uint32(bytes.Count(chunk[offset:offset+hit], newline))
			offset += bytes.LastIndexByte(chunk[offset:offset+hit], '\n') + 1
		}
		end := len(chunk)
		if i := bytes.IndexByte(chunk[offset:], '\n'); i >= 0 {
			end = offset + i + 1
		}
		// A match in the raw bytes may be a false positive, such as the n in "\n".
		text := decodeLine(chunk[offset:end], time.Time{}).Text
		if !n.exact {
			text = strings.ToLower(text)
		}
		if strings.Contains(text, n.text) {
			lines = append(lines, line)
		}
		offset = end
	}
	return lines
}

// lowerASCII returns a copy of text with ASCII letters lowercased. Unlike bytes.ToLower, it preserves offsets.
func lowerASCII(text []byte) []byte {
	lower := make([]byte, len(text))
	for i, c := range text {
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		lower[i] = c
	}
	return lower
}
