package main

import (
	"archive/tar"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// archive writes a tar.gz with the binary, licenses, systemd units, man pages and shell completions.
func (r release) archive(p platform, b binary) error {
	path := r.artifactPath(p, b, ".tar.gz")
	dir := strings.TrimSuffix(filepath.Base(path), ".tar.gz")
	files := []file{{"weir", nil, 0o755}, {noticesFile, b.notices, 0o644}}
	for _, pattern := range []string{"LICENSE", "README.md", "deploy/systemd/*"} {
		found, err := readFiles(r.source, pattern)
		if err != nil {
			return err
		}
		files = append(files, found...)
	}
	for _, pattern := range []string{"man/*", "completions/*"} {
		found, err := readFiles(r.built, pattern)
		if err != nil {
			return err
		}
		files = append(files, found...)
	}
	var err error
	if files[0].content, err = os.ReadFile(b.path); err != nil {
		return err
	}
	return create(path, func(w io.Writer) error {
		zipped := gzip.NewWriter(w)
		archive := tar.NewWriter(zipped)
		for _, f := range files {
			f.path = dir + "/" + f.path
			if err := r.put(archive, f); err != nil {
				return err
			}
		}
		return errors.Join(archive.Close(), zipped.Close())
	})
}

func readFiles(root, pattern string) (files []file, err error) {
	paths, err := filepath.Glob(filepath.Join(root, pattern))
	for _, path := range paths {
		content, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		name, err := filepath.Rel(root, path)
		if err != nil {
			return nil, err
		}
		files = append(files, file{filepath.ToSlash(name), content, 0o644})
	}
	return files, err
}

// put adds a file to the archive, or a directory if the path ends with a slash.
func (r release) put(archive *tar.Writer, f file) error {
	header := &tar.Header{Name: f.path, Mode: int64(f.mode.Perm()), Size: int64(len(f.content)), ModTime: r.commitTime, Format: tar.FormatPAX}
	header.Typeflag = tar.TypeReg
	if strings.HasSuffix(f.path, "/") {
		header.Typeflag = tar.TypeDir
	}
	if f.mode&os.ModeSticky != 0 {
		header.Mode |= 0o1000
	}
	if err := archive.WriteHeader(header); err != nil {
		return err
	}
	_, err := archive.Write(f.content)
	return err
}

// create creates a file and fills it by calling write.
func create(path string, write func(io.Writer) error) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

// checksums writes checksums.txt for all artifacts, in the format that 'sha256sum -c' verifies. The names of
// wheels spell the version differently, so the caller lists them.
func (r release) checksums(wheels []string) error {
	paths, err := filepath.Glob(filepath.Join(r.out, "weir*"))
	if err != nil {
		return err
	}
	slices.Sort(paths)
	var list strings.Builder
	for _, path := range paths {
		if !slices.Contains(wheels, path) && (!strings.Contains(path, r.version) || strings.HasSuffix(path, ".whl")) {
			continue // from another release
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		sum := sha256.New()
		_, err = io.Copy(sum, f)
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
		fmt.Fprintf(&list, "%x  %s\n", sum.Sum(nil), filepath.Base(path))
	}
	return os.WriteFile(filepath.Join(r.out, "checksums.txt"), []byte(list.String()), 0o644)
}
