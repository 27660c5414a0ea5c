package program

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/weir-ml/weir/internal/edition/encoding"
	"github.com/weir-ml/weir/internal/plugin"
	"github.com/weir-ml/weir/model"
)

const (
	// baseOffset is where LoadBase places the model's base in the program's memory, far from the regions of requests.
	baseOffset = memoryBytes / 2
	// basePieceBytes is the most that a module returns for one request of WriteBase.
	basePieceBytes = 16 << 20
)

// baseRequest asks a module to load its frozen tensors, and to keep them out of the flat vector. The region is in the
// file at Path or, without a path, in the program's memory.
type baseRequest struct {
	plugin.Region
	Path string `json:"path,omitempty"`
}

// WriteBase writes the frozen tensors that a module's constructor has created, as a safetensors file. It writes nothing
// if there are none, or without Config.SeparateBase. Call it after Build, and pass the result to MapBase or LoadBase.
func (p *Program) WriteBase(ctx context.Context, w io.Writer) error {
	if !p.cfg.SeparateBase {
		return nil
	}
	defer context.AfterFunc(ctx, p.process.Kill)()
	request := map[string]any{"verb": "frozen", "capacity": basePieceBytes, "subclasses": p.cfg.Schema.Edition.Has(encoding.QuantizedBase)}
	for written := int64(0); written <= model.MaxBaseBytes; {
		var piece struct {
			plugin.Reply
			Bytes int64 `json:"bytes"`
		}
		if err := p.call(request, &piece); err != nil || piece.Bytes == 0 {
			return err
		}
		if piece.Bytes < 0 || piece.Bytes > basePieceBytes {
			return p.faultf("a piece of the frozen weights has an invalid size of %d bytes", piece.Bytes)
		}
		if _, err := w.Write(p.memory.Bytes()[:piece.Bytes]); err != nil {
			return err
		}
		written += piece.Bytes
	}
	return p.faultf("the frozen weights exceed %d GiB; train in a command step instead", model.MaxBaseBytes>>30)
}

// MapBase makes a module use the frozen tensors in a file instead of those that its constructor creates. All programs
// that map the file share its pages. The caller has verified the content. MapBase must be called once, before Describe.
func (p *Program) MapBase(base model.Base, path string) error {
	file, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open the frozen weights: %w", err)
	}
	content, err := unix.Mmap(int(file.Fd()), 0, int(base.Bytes), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return errors.Join(fmt.Errorf("map the frozen weights: %w", err), file.Close())
	}
	p.base, p.basePath, p.mappedBase = base, path, content
	return file.Close()
}

// LoadBase is MapBase for a program that runs alone. It needs no disk, and verifies the content.
func (p *Program) LoadBase(base model.Base, content io.Reader) error {
	if base.Bytes < 0 || base.Bytes > int64(len(p.memory.Bytes())-baseOffset-stackBytes) {
		return fmt.Errorf("frozen weights: invalid size of %d bytes", base.Bytes)
	}
	p.base = base
	if _, err := io.ReadFull(content, p.Base()); err != nil {
		return fmt.Errorf("read the frozen weights: %w", err)
	}
	return base.Verify(p.Base())
}

// Base returns the content of the Layout.Base that Describe returned. It is read-only, and valid until Close.
func (p *Program) Base() []byte {
	if p.mappedBase != nil {
		return p.mappedBase
	}
	return p.memory.Bytes()[baseOffset:][:p.base.Bytes]
}

// baseRequest returns nil if frozen tensors belong in the flat vector.
func (p *Program) baseRequest() *baseRequest {
	switch {
	case p.base.Bytes == 0:
		return nil
	case p.basePath != "":
		return &baseRequest{Region: plugin.Region{Bytes: p.base.Bytes}, Path: p.basePath}
	}
	return &baseRequest{Region: plugin.Region{Offset: baseOffset, Bytes: p.base.Bytes}}
}

// unmapBase undoes MapBase.
func (p *Program) unmapBase() error {
	if p.mappedBase == nil {
		return nil
	}
	return unix.Munmap(p.mappedBase)
}
