// Package tensorfile computes a digest of each tensor in a file of PyTorch, safetensors or NumPy.
//
// A digest covers the type, the shape and the bits of the values, but not where they are in the file. The package executes
// nothing that a file contains: a pickle is only parsed. Start with Digests.
package tensorfile

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
)

const (
	// PrefixBytes is how much of a file MayHaveTensors needs.
	PrefixBytes = 16
	// maxHeaderBytes bounds the part of a file that describes its tensors.
	maxHeaderBytes = 100 << 20
)

// Digest identifies the value of a tensor.
type Digest [sha256.Size]byte

// MayHaveTensors reports whether a file that begins with prefix has one of the formats.
func MayHaveTensors(prefix []byte) bool { return readerOf(prefix) != nil }

// Digests returns the digests of a file's tensors by name. A file of another format has none.
func Digests(file *io.SectionReader) (map[string]Digest, error) {
	prefix := make([]byte, PrefixBytes)
	n, err := file.ReadAt(prefix, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if read := readerOf(prefix[:n]); read != nil {
		return read(file)
	}
	return nil, nil
}

func readerOf(prefix []byte) func(*io.SectionReader) (map[string]Digest, error) {
	switch {
	case bytes.HasPrefix(prefix, []byte("PK\x03\x04")):
		return readZip
	case bytes.HasPrefix(prefix, []byte("\x93NUMPY")):
		return readArray
	case len(prefix) > 8 && prefix[8] == '{' && binary.LittleEndian.Uint64(prefix) <= maxHeaderBytes:
		return readSafetensors
	}
	return nil
}

// digestOf returns the digest of some content, and of the description of its type and shape.
func digestOf(description string, content io.Reader) (Digest, error) {
	hash := sha256.New()
	fmt.Fprintln(hash, description)
	_, err := io.Copy(hash, content)
	return Digest(hash.Sum(nil)), err
}

// readArray reads a .npy file, which holds nothing but one array.
func readArray(file *io.SectionReader) (map[string]Digest, error) {
	digest, err := digestOf("", file)
	return map[string]Digest{"array": digest}, err
}

// readZip reads the result of torch.save or numpy.savez.
func readZip(file *io.SectionReader) (map[string]Digest, error) {
	archive, err := zip.NewReader(file, file.Size())
	if err != nil {
		return nil, err
	}
	digests := make(map[string]Digest)
	for _, member := range archive.File {
		if path.Base(member.Name) == "data.pkl" {
			return readTorch(file, archive, member)
		}
		name, isArray := strings.CutSuffix(member.Name, ".npy")
		if !isArray {
			continue
		}
		content, err := member.Open()
		if err != nil {
			return nil, err
		}
		digests[name], err = digestOf("", content)
		if err := errors.Join(err, content.Close()); err != nil {
			return nil, err
		}
	}
	return digests, nil
}

// readSafetensors reads the format that model/safetensors describes. That package needs the whole file in memory.
func readSafetensors(file *io.SectionReader) (map[string]Digest, error) {
	var length int64
	if err := binary.Read(file, binary.LittleEndian, &length); err != nil {
		return nil, err
	}
	var header map[string]json.RawMessage
	if err := json.NewDecoder(io.LimitReader(file, length)).Decode(&header); err != nil {
		return nil, err
	}
	delete(header, "__metadata__")
	start := 8 + length
	digests := make(map[string]Digest)
	for name, encoded := range header {
		var tensor struct {
			DType   string   `json:"dtype"`
			Shape   []int64  `json:"shape"`
			Offsets [2]int64 `json:"data_offsets"`
		}
		err := json.Unmarshal(encoded, &tensor)
		begin, end := tensor.Offsets[0], tensor.Offsets[1]
		if err != nil || begin < 0 || end < begin || end > file.Size()-start {
			return nil, errTensor
		}
		if digests[name], err = digestOf(fmt.Sprint(tensor.DType, tensor.Shape), io.NewSectionReader(file, start+begin, end-begin)); err != nil {
			return nil, err
		}
	}
	return digests, nil
}
