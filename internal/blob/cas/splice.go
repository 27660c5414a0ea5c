package cas

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"sync"
)

// packedRefPattern matches a reference as Pack writes it. It cannot match within a JSON string, where quotes are
// escaped.
var packedRefPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`\{"\$object":"[0-9a-f]{64}","bytes":[0-9]{1,18}\}`)
})

// Splice inlines the values that Pack has stored into an output. Unlike Resolve, it does not decode the JSON, which for
// a large list would take many times its size in memory. It therefore leaves references within strings unchanged.
func (s Store) Splice(ctx context.Context, value string) ([]byte, error) {
	var whole []byte
	budget := int64(maxValueBytes)
	var splice func(text []byte) error
	splice = func(text []byte) error {
		end := 0
		for _, at := range packedRefPattern().FindAllIndex(text, -1) {
			var ref packed
			if err := json.Unmarshal(text[at[0]:at[1]], &ref); err != nil {
				return fmt.Errorf("object: invalid reference: %w", err)
			}
			if budget -= ref.Bytes; budget < 0 {
				return fmt.Errorf("object: a value exceeds %d bytes, including the objects that it references", int64(maxValueBytes))
			}
			content, err := s.Get(ctx, ref.Digest, ref.Bytes)
			if err != nil {
				return err
			}
			whole, end = append(whole, text[end:at[0]]...), at[1]
			if err := splice(content); err != nil {
				return err
			}
		}
		whole = append(whole, text[end:]...)
		return nil
	}
	err := splice([]byte(value))
	return whole, err
}
