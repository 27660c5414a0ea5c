package cas

import "context"

// This file lets a proxy pass objects, in their stored form, between a store and a client that it does not trust.

// Chunks returns the chunks that the blob of an object lists. It returns none if the blob is damaged.
func Chunks(stored []byte) []string {
	h, _, _ := parse("", stored) // The client reports the damage when it reads the blob.
	return h.Chunks
}

// Import stores an object that a client has encoded. Content is verified against the digest. A chunk list is accepted
// as by Join, if all its chunks may be read.
func (s Store) Import(ctx context.Context, digest string, stored []byte) error {
	h, content, err := parse(digest, stored)
	if err != nil {
		return err
	}
	if len(h.Chunks) > 0 {
		for _, chunk := range h.Chunks {
			if err := s.CheckRead(ctx, chunk); err != nil {
				return err
			}
		}
		return s.Join(ctx, Ref{digest, h.Bytes}, h.Chunks, h.Needs...)
	}
	if _, err := h.decodeLeaf(digest, content); err != nil {
		return err
	}
	return s.putLeaf(ctx, digest, func() (header, []byte, error) { return h, content, nil })
}
