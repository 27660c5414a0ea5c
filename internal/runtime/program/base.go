package program

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"

	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
)

// baseOffset is the position of the model's base in the program's memory, far from the regions of requests.
const baseOffset = memoryBytes / 2

// baseRequest asks a module to keep its frozen tensors out of the flat vector. The module loads the tensors from the
// region or, if the region is empty, writes them there.
type baseRequest struct {
	plugin.Region
	Capacity int64 `json:"capacity"`
}

// LoadBase makes a module use stored frozen tensors instead of those that its constructor creates. It must be called
// before Describe, and verifies the content.
func (p *Program) LoadBase(base model.Base, content io.Reader) error {
	if base.Bytes < 0 || base.Bytes > model.MaxBaseBytes {
		return fmt.Errorf("frozen weights: invalid size of %d bytes", base.Bytes)
	}
	p.base = base
	if _, err := io.ReadFull(content, p.Base()); err != nil {
		return fmt.Errorf("read the frozen weights: %w", err)
	}
	return base.Verify(p.Base())
}

// Base returns the content of the Layout.Base that Describe returned. It is valid until Close.
func (p *Program) Base() []byte { return p.memory.Bytes()[baseOffset:][:p.base.Bytes] }

// baseRequest returns nil if frozen tensors belong in the flat vector.
func (p *Program) baseRequest() *baseRequest {
	if !p.cfg.SeparateBase && p.base.Bytes == 0 {
		return nil
	}
	return &baseRequest{plugin.Region{Offset: baseOffset, Bytes: p.base.Bytes}, model.MaxBaseBytes}
}

// adoptBase identifies the base that the program has written, unless the program was given a base. The digest grants
// access to stored content, so it is never taken from the program.
func (p *Program) adoptBase(written int64) error {
	if p.base.Bytes > 0 || written == 0 || !p.cfg.SeparateBase {
		return nil
	}
	if written < 0 || written > model.MaxBaseBytes {
		return p.faultf("the frozen weights have an invalid size of %d bytes", written)
	}
	p.base.Bytes = written
	sum := sha256.Sum256(p.Base())
	p.base.Digest = hex.EncodeToString(sum[:])
	return nil
}
