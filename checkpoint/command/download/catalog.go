package download

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io/fs"

	"github.com/weir-ml/weir/checkpoint/command"
	"github.com/weir-ml/weir/internal/blob/cas"
)

const (
	lengthBytes     = 8
	maxCatalogBytes = 64 << 20
)

// The bits of a POSIX file mode that give its type.
const (
	posixType = 0o170000
	posixDir  = 0o040000
	posixLink = 0o120000
)

// catalog lists the weights and files of a rank's share. python/weir/reproducible/storage/catalog.py writes it.
//
//	offset  size  meaning
//	0       8     n, uint64 little-endian, at most maxCatalogBytes
//	8       n     the exported fields, as JSON
//	8+n     …     the small tensors; the offsets of inline extents count from here
type catalog struct {
	// Models has the entries of each model's state_dict.
	Models map[string]map[string]tensor `json:"models"`
	// Files has what the loop has written to the work directory, by relative path.
	Files map[string]struct {
		Mode uint32 `json:"mode"`
		// Content is the key of a file, or the target of a link.
		Content string `json:"content"`
	} `json:"files"`
	// Extents locates the content of this share's packs by key.
	Extents map[string]extent `json:"extents"`

	rank         uint32
	inlineOffset int64
}

type extent struct {
	Pack   string `json:"pack"`
	Offset int64  `json:"offset"`
	Size   int64  `json:"size"`
}

// tensor is one rank's piece of a tensor. The whole, which has Shape, is the concatenation of its pieces.
type tensor struct {
	// Omitted is the reason why the other fields are not set.
	Omitted string  `json:"omitted"`
	DType   string  `json:"dtype"`
	Shape   []int64 `json:"shape"`
	Piece   int     `json:"piece"`
	// Key names the content in the packs of any rank. Without it, the content is Inline.
	Key    string `json:"key"`
	Inline extent `json:"inline"`
}

func catalogFile(rank uint32) string { return command.ShareOf(rank) + "/catalog" }

func (s *source) hasCatalog(rank uint32) bool { return s.entries[catalogFile(rank)].Bytes > 0 }

// catalog reads the catalog of a rank, and checks its extents.
func (s *source) catalog(rank uint32) (*catalog, error) {
	if !s.hasCatalog(rank) {
		return nil, UnavailableError("it was saved by the script itself, or in the format of Weir 1.1.0")
	}
	file := catalogFile(rank)
	var prefix [lengthBytes]byte
	if err := s.read(prefix[:], span{file: file}); err != nil {
		return nil, err
	}
	length := binary.LittleEndian.Uint64(prefix[:])
	if length > uint64(min(maxCatalogBytes, s.entries[file].Bytes)) {
		return nil, fmt.Errorf("%w: %s declares %d bytes", cas.ErrDamaged, file, length)
	}
	encoded := make([]byte, length)
	if err := s.read(encoded, span{file: file, offset: lengthBytes}); err != nil {
		return nil, err
	}
	c := &catalog{rank: rank, inlineOffset: lengthBytes + int64(length)}
	if err := json.Unmarshal(encoded, c); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", cas.ErrDamaged, file, err)
	}
	for _, e := range c.Extents {
		if err := s.check(c.packed(e)); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *catalog) packed(e extent) span {
	return span{file: command.ShareOf(c.rank) + "/" + e.Pack, offset: e.Offset, size: e.Size}
}

func (c *catalog) inline(e extent) span {
	return span{file: catalogFile(c.rank), offset: c.inlineOffset + e.Offset, size: e.Size}
}

// members returns the entries of the work directory, except the files that disappeared during the save.
func (c *catalog) members() map[string]member {
	members := make(map[string]member)
	for name, file := range c.Files {
		permissions := fs.FileMode(file.Mode).Perm()
		switch e, isStored := c.Extents[file.Content]; {
		case file.Mode&posixType == posixDir:
			members[name] = member{mode: fs.ModeDir | permissions}
		case file.Mode&posixType == posixLink:
			members[name] = member{mode: fs.ModeSymlink | permissions, link: file.Content}
		case isStored:
			members[name] = member{mode: permissions, spans: []span{c.packed(e)}}
		}
	}
	return members
}
