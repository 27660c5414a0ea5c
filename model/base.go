package model

import (
	"encoding/json"
	"fmt"
	"hash"
)

const (
	// BaseFile holds a model's Base in a downloaded bundle. In the blob store, bundles refer to one shared object instead.
	BaseFile = "base.safetensors"
	// MaxBaseBytes bounds the size that a program or a description can claim for a Base. Memory is the limit in practice.
	MaxBaseBytes = 4 << 40
)

// Base identifies the frozen tensors of a program's model: a safetensors file in the content-addressed store. They are
// not part of the flat vector, so parameter servers and checkpoints never hold them.
type Base struct {
	// Digest is the hexadecimal SHA-256 of the file.
	Digest string `json:"digest"`
	Bytes  int64  `json:"bytes"`
}

// Base returns the frozen tensors of a model, or the zero Base if it has none. p may be nil.
func (p *Program) Base() Base {
	if p == nil || p.Layout == nil {
		return Base{}
	}
	return p.Layout.Base
}

// BaseOf returns the base that a DescriptionFile names, or the zero Base.
func BaseOf(description []byte) Base {
	var b struct {
		Spec Program `json:"spec"`
	}
	_ = json.Unmarshal(description, &b) // Readers of the model report an invalid description.
	return b.Spec.Base()
}

// Verify returns an error unless content is the file that b identifies.
func (b Base) Verify(content []byte) error {
	if sum := hexDigest(content); sum != b.Digest {
		return fmt.Errorf("model: digest mismatch: %s has digest %s, but %s specifies %s", BaseFile, sum, DescriptionFile, b.Digest)
	}
	return nil
}

// hashTo adds the base, if there is one, to a model digest.
func (b Base) hashTo(h hash.Hash) {
	if b.Digest != "" {
		h.Write(appendString(appendString(nil, BaseFile), b.Digest))
	}
}
