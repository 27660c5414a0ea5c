package tensorfile

import (
	"archive/zip"
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"strconv"
	"strings"
)

const (
	maxDepth = 500
	// maxFirstOffset is the most that the header of an archive's first member can take.
	maxFirstOffset = 512
)

var errTensor = errors.New("a tensor is invalid or truncated")

// torchFile is a result of torch.save: a zip archive with the pickle data.pkl, and one member data/KEY per storage.
type torchFile struct {
	file     io.ReaderAt
	storages map[string]*zip.File
	visited  map[*object]bool
	digests  map[string]Digest
}

func readTorch(file io.ReaderAt, archive *zip.Reader, pickle *zip.File) (map[string]Digest, error) {
	// torch.distributed.checkpoint concatenates archives, of which a zip reader finds only the last.
	if offset, err := archive.File[0].DataOffset(); err != nil || offset > maxFirstOffset {
		return nil, errors.New("it consists of several archives")
	}
	content, err := pickle.Open()
	if err != nil {
		return nil, err
	}
	defer content.Close() // read only
	data, err := io.ReadAll(io.LimitReader(content, maxHeaderBytes))
	if err != nil {
		return nil, err
	}
	root, err := parsePickle(data)
	if err != nil {
		return nil, err
	}
	t := torchFile{file: file, storages: make(map[string]*zip.File), visited: make(map[*object]bool), digests: make(map[string]Digest)}
	for _, member := range archive.File {
		if key, isStorage := strings.CutPrefix(member.Name, path.Dir(pickle.Name)+"/data/"); isStorage {
			t.storages[key] = member
		}
	}
	return t.digests, t.visit(root, "", 0)
}

// visit adds the tensors that a value reaches, each named by its path.
func (t torchFile) visit(value any, name string, depth int) error {
	o, isObject := value.(*object)
	switch {
	case !isObject || t.visited[o]:
		return nil
	case depth > maxDepth:
		return errors.New("its objects are nested too deeply")
	case o.callee == "torch._utils._rebuild_tensor_v2", o.callee == "torch._utils._rebuild_tensor_v3":
		return t.add(name, o, t.tensor)
	case o.callee == "torch._utils._rebuild_parameter" && len(o.items) > 0:
		return t.visit(o.items[0], name, depth+1)
	case o.callee == persistentID: // It belongs to another kind of tensor, such as a quantized one.
		return t.add(name, o, t.storage)
	}
	t.visited[o] = true
	for i, item := range o.items {
		if err := t.visit(item, name+"."+strconv.Itoa(i), depth+1); err != nil {
			return err
		}
	}
	for i := range len(o.pairs) / 2 {
		if err := t.visit(o.pairs[2*i+1], name+"."+labelOf(o.pairs[2*i], i), depth+1); err != nil {
			return err
		}
	}
	return t.visit(o.state, name, depth+1)
}

// labelOf names an entry of a mapping. A path differs between runs, as in Lightning's best_k_models, so it counts by position.
func labelOf(key any, position int) string {
	if text, isText := key.(string); isText && !path.IsAbs(text) {
		return text
	}
	if number, isNumber := key.(int64); isNumber {
		return strconv.FormatInt(number, 10)
	}
	return "#" + strconv.Itoa(position)
}

func (t torchFile) add(name string, o *object, open func(arguments []any) (view, error)) error {
	v, err := open(o.items)
	if err != nil {
		return err
	}
	values, err := v.rowMajor()
	if err != nil {
		return err
	}
	name = cmp.Or(strings.TrimPrefix(name, "."), "tensor")
	for t.digests[name] != (Digest{}) { // Keys can contain dots.
		name += "'"
	}
	t.digests[name], err = digestOf(fmt.Sprint(v.dtype, v.shape), values)
	return err
}

// storage returns a whole storage. Its id consists of "storage", the class, the key, the device and the number of elements.
func (t torchFile) storage(id []any) (view, error) {
	if len(id) != 5 {
		return view{}, errTensor
	}
	class, _ := id[1].(global)
	key, _ := id[2].(string)
	count, _ := id[4].(int64)
	member := t.storages[key]
	if member == nil || member.Method != zip.Store {
		return view{}, errors.New("a storage is missing or compressed")
	}
	offset, err := member.DataOffset()
	size := int64(member.UncompressedSize64)
	if err != nil || size < 0 {
		return view{}, errTensor
	}
	data := io.NewSectionReader(t.file, offset, size)
	return view{data: data, dtype: string(class), elementBytes: max(size/max(count, 1), 1), shape: []int64{count}, strides: []int64{1}}, nil
}

var bitsOfType = regexp.MustCompile(`\d+`)

// tensor returns the view that the arguments of a rebuild function describe: the storage, the offset, the shape and the
// strides. A newer element type, such as torch.float8_e5m2, is the seventh argument, and its storage consists of bytes.
func (t torchFile) tensor(arguments []any) (view, error) {
	if len(arguments) < 4 {
		return view{}, errTensor
	}
	v, err := t.storage(objectOf(arguments[0]).items)
	v.offset, _ = arguments[1].(int64)
	v.shape, v.strides = integers(arguments[2]), integers(arguments[3])
	if len(arguments) > 6 {
		if dtype, isType := arguments[6].(global); isType {
			bits, _ := strconv.ParseInt(bitsOfType.FindString(string(dtype)), 10, 16) // A type without a number has one byte.
			v.dtype, v.elementBytes = string(dtype), max(bits/8, 1)
		}
	}
	return v, err
}

func integers(tuple any) (numbers []int64) {
	for _, item := range objectOf(tuple).items {
		number, _ := item.(int64)
		numbers = append(numbers, number)
	}
	return numbers
}
