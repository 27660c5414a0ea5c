package main

import (
	"archive/tar"
	"bytes"
	"io"
	"os"
	"path/filepath"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// imageUID is the uid and gid of the image's unprivileged user, which has no shell.
const imageUID = "65532"

// image writes a container image for 'docker load' and compatible tools. It contains the binary, its licenses and
// writable directories.
func (r release) image(p platform, b binary) error {
	content, err := os.ReadFile(b.path)
	if err != nil {
		return err
	}
	license, err := os.ReadFile(filepath.Join(r.source, "LICENSE"))
	if err != nil {
		return err
	}
	var layer bytes.Buffer
	archive := tar.NewWriter(&layer)
	for _, f := range []file{
		{"etc/", nil, 0o755},
		{"etc/passwd", []byte("root:x:0:0:root:/:\nweir:x:" + imageUID + ":" + imageUID + ":weir:/data:\n"), 0o644},
		{"etc/group", []byte("root:x:0:\nweir:x:" + imageUID + ":\n"), 0o644},
		{"tmp/", nil, 0o777 | os.ModeSticky},
		{"data/", nil, 0o777},
		{"usr/", nil, 0o755},
		{"usr/bin/", nil, 0o755},
		{"usr/bin/weir", content, 0o755},
		{"usr/share/", nil, 0o755},
		{"usr/share/doc/", nil, 0o755},
		{docDir, nil, 0o755},
		{docDir + "copyright", license, 0o644},
		{docDir + noticesFile, b.notices, 0o644},
	} {
		if err := r.put(archive, f); err != nil {
			return err
		}
	}
	if err := archive.Close(); err != nil {
		return err
	}
	added, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(layer.Bytes())), nil })
	if err != nil {
		return err
	}
	image, err := mutate.AppendLayers(empty.Image, added)
	if err != nil {
		return err
	}
	image, err = mutate.ConfigFile(image, &v1.ConfigFile{
		OS: p.goos, Architecture: p.goarch, Created: v1.Time{Time: r.commitTime},
		RootFS: rootOf(image),
		Config: v1.Config{
			Entrypoint: []string{"/usr/bin/weir"}, User: imageUID + ":" + imageUID, WorkingDir: "/data", Env: []string{"HOME=/data", "PATH=/usr/bin"},
			Labels: map[string]string{"org.opencontainers.image.title": b.name(), "org.opencontainers.image.version": r.version, "org.opencontainers.image.licenses": "Apache-2.0"},
		},
	})
	if err != nil {
		return err
	}
	tag, err := name.NewTag(b.name() + ":" + r.version)
	if err != nil {
		return err
	}
	return tarball.WriteToFile(r.artifactPath(p, b, ".image.tar"), tag, image)
}

// rootOf returns the layers of an image.
func rootOf(image v1.Image) v1.RootFS {
	config, err := image.ConfigFile()
	if err != nil {
		return v1.RootFS{} // unreachable: the image is in memory
	}
	return config.RootFS
}
