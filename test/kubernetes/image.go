//go:build linux

package kubernetes

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// File copies a file, a symbolic link or a directory tree of the host into an image.
type File struct {
	Source string
	// Target is the path in the image. Default: Source.
	Target string
	// Link makes Target a symbolic link to this path instead.
	Link string
	// Skip reports whether to omit a path below Source. It may be nil.
	Skip func(relative string) bool
}

// busybox returns the files of a shell and the usual utilities.
func busybox() []File {
	files := []File{{Source: filepath.Join(os.Getenv(programsVariable), "debian/bin/busybox"), Target: "/bin/busybox"}}
	for name := range strings.FieldsSeq("sh sleep cat echo env find grep head ls sha256sum tr true wc xargs") {
		files = append(files, File{Target: "/bin/" + name, Link: "busybox"})
	}
	return files
}

// importImage loads an image of one layer into the node's container runtime. Its user is root.
func (n *node) importImage(ctx context.Context, name string, entrypoint []string, files ...File) error {
	layer, err := os.CreateTemp("", "layer-")
	if err != nil {
		return err
	}
	defer os.Remove(layer.Name())
	defer layer.Close()
	digest := sha256.New()
	archive := tar.NewWriter(io.MultiWriter(layer, digest))
	for _, dir := range []string{"tmp/", "var/tmp/"} {
		err = errors.Join(err, archive.WriteHeader(&tar.Header{Name: dir, Typeflag: tar.TypeDir, Mode: 0o1777}))
	}
	for _, f := range files {
		err = errors.Join(err, f.addTo(archive))
	}
	if err := errors.Join(err, archive.Close()); err != nil {
		return fmt.Errorf("build the image %s: %w", name, err)
	}
	config := map[string]any{
		"os": "linux", "architecture": "amd64",
		"rootfs": map[string]any{"type": "layers", "diff_ids": []string{fmt.Sprintf("sha256:%x", digest.Sum(nil))}},
		"config": map[string]any{"Entrypoint": entrypoint, "Env": []string{"PATH=/usr/bin:/bin:/opt/python/bin"}},
	}
	manifest := []map[string]any{{"Config": "config.json", "RepoTags": []string{name}, "Layers": []string{"layer.tar"}}}

	reader, writer := io.Pipe()
	defer reader.Close()
	go func() { // exits when the reader is closed
		image := tar.NewWriter(writer) // in the format of 'docker save'
		err := errors.Join(addJSON(image, "config.json", config), addJSON(image, "manifest.json", manifest))
		writer.CloseWithError(errors.Join(err, File{Source: layer.Name(), Target: "layer.tar"}.addTo(image), image.Close()))
	}()
	load := n.command(ctx, "ctr --namespace k8s.io images import -")
	load.Stdin = reader
	if output, err := load.CombinedOutput(); err != nil {
		return fmt.Errorf("import the image %s: %w\n%s", name, err, output)
	}
	return nil
}

func addJSON(archive *tar.Writer, name string, value any) error {
	content, err := json.Marshal(value)
	if err == nil {
		err = archive.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))})
	}
	if err == nil {
		_, err = archive.Write(content)
	}
	return err
}

func (f File) addTo(archive *tar.Writer) error {
	if f.Target == "" {
		f.Target = f.Source
	}
	target := strings.TrimPrefix(f.Target, "/")
	if f.Link != "" {
		return archive.WriteHeader(&tar.Header{Name: target, Typeflag: tar.TypeSymlink, Linkname: f.Link})
	}
	root, err := filepath.EvalSymlinks(f.Source)
	if err != nil {
		return err
	}
	return filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		relative := strings.TrimPrefix(path[len(root):], "/")
		switch {
		case err != nil:
			return err
		case f.Skip != nil && f.Skip(relative) && info.IsDir():
			return filepath.SkipDir
		case f.Skip != nil && f.Skip(relative):
			return nil
		}
		link, _ := os.Readlink(path) // It is empty for other files.
		header, err := tar.FileInfoHeader(info, link)
		if err != nil {
			return err
		}
		header.Name, header.Mode = filepath.Join(target, relative), 0o755
		if err := archive.WriteHeader(header); err != nil || !info.Mode().IsRegular() {
			return err
		}
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		_, err = io.Copy(archive, file)
		return err
	})
}
