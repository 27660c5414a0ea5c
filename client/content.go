package client

import (
	"context"
	"io"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model/foreign"
)

// Ref identifies stored content by its SHA-256 digest and size.
type Ref = cas.Ref

// File describes a stored file, or a directory that is stored as an archive.
type File = cas.File

// StoreContent uploads a stream of any length to the blob store and returns its reference.
func StoreContent(ctx context.Context, control weirv1.ControlClient, content io.Reader) (Ref, error) {
	return (&uploader{control: control, slots: newSlots()}).storeStream(ctx, content, "")
}

// StoreModel uploads the files of an imported model and returns the model version. The caller must set its name. paths
// maps each file's name within the model to its local path.
func StoreModel(
	ctx context.Context, control weirv1.ControlClient, d foreign.Description, paths map[string]string, progress Progress,
) (*weirv1.NamedVersion, error) {
	d.Files = make(map[string]cas.File, len(paths))
	var files []*weirv1.InputFile
	for name, path := range paths {
		file, err := hashFile(ctx, path, nil)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
		d.Files[name] = cas.File{Name: name, Digest: file.GetSha256(), Bytes: int64(file.GetBytes())}
	}
	if err := Upload(ctx, control, files, progress); err != nil {
		return nil, err
	}
	value, err := d.MarshalUpload()
	return &weirv1.NamedVersion{Kind: "model", Value: string(value), Bytes: uint64(d.Bytes())}, err
}
