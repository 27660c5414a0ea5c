package filediff

import (
	"archive/tar"
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path"
	"strings"

	"github.com/weir-ml/weir/cmd/weir/internal/tensorfile"
)

// Summary describes the files of an output by their path.
type Summary map[string]file

type file struct {
	digest  string
	tensors map[string]tensorfile.Digest
	err     error // why its tensors cannot be read
}

// Summarize reads a file, or a directory as a tar archive. It needs temporary disk space for one tensor file at a time.
func Summarize(content io.Reader, isDirectory bool) (Summary, error) {
	if !isDirectory {
		f, err := summarizeFile(content)
		return Summary{"": f}, err
	}
	summary := make(Summary)
	for archive := tar.NewReader(content); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return summary, nil
		} else if err != nil {
			return nil, err
		}
		name := path.Clean(header.Name)
		switch header.Typeflag {
		case tar.TypeReg:
			summary[name], err = summarizeFile(archive)
		case tar.TypeSymlink:
			summary[name], err = summarizeFile(strings.NewReader(header.Linkname))
		}
		if err != nil {
			return nil, err
		}
	}
}

func summarizeFile(content io.Reader) (file, error) {
	buffered, hash := bufio.NewReader(content), sha256.New()
	prefix, err := buffered.Peek(tensorfile.PrefixBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return file{}, err
	}
	if !tensorfile.MayHaveTensors(prefix) {
		_, err := io.Copy(hash, buffered)
		return file{digest: hex.EncodeToString(hash.Sum(nil))}, err
	}
	temporary, err := os.CreateTemp("", "weir-compare-*")
	if err != nil {
		return file{}, err
	}
	defer os.Remove(temporary.Name())
	defer temporary.Close() // It is not read again.
	size, err := io.Copy(io.MultiWriter(temporary, hash), buffered)
	if err != nil {
		return file{}, err
	}
	f := file{digest: hex.EncodeToString(hash.Sum(nil))}
	f.tensors, f.err = tensorfile.Digests(io.NewSectionReader(temporary, 0, size))
	return f, nil
}
