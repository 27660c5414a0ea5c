package cas

import (
	"context"
	"encoding/json"
	"slices"
)

// Links returns the objects that garbage collection must keep along with an object: its chunks, and the other objects
// that it references. If the content is a JSON value, others includes every digest in it, because values such as model
// descriptions name objects in plain strings. Some of those digests may not name an object.
func (s Store) Links(ctx context.Context, digest string) (chunks, others []string, err error) {
	h, stored, err := s.read(ctx, digest)
	if err != nil {
		return nil, nil, err
	}
	others = h.Needs
	if content, err := h.leaf(digest, stored); err == nil && json.Valid(content) {
		others = slices.Concat(others, Mentions(content))
	}
	return h.Chunks, others, nil
}
