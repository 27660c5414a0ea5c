// Package modelfiles lists the files that a model version consists of. The list comes from the description, because a
// listing of the store cannot show what is missing.
package modelfiles

import (
	"context"
	"encoding/json"
	"path"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/foreign"
	"github.com/weir-ml/weir/model/rowfile"
)

// Files are the files of a version, by their names in a pulled model.
type Files struct {
	// Own are the files of the version's directory. Read them with Read, because some may be stored as a difference.
	Own []string
	// Keys are the blob keys that Own is stored under.
	Keys []string
	// Shared maps the others to their digests in content-addressed storage.
	Shared map[string]string

	prefix string
	// bundle is set if the version has a difference.
	bundle *model.Bundle
}

// Read returns one of the Own files, as an export without a base would have written it.
func (f Files) Read(ctx context.Context, store blob.Store, name string) ([]byte, error) {
	get := func(key string, bytes int64) ([]byte, error) { return store.Get(ctx, key, bytes) }
	if f.bundle == nil {
		return get(path.Join(f.prefix, name), model.MaxWeightsBytes)
	}
	var tables []*rowfile.Table
	for _, t := range f.bundle.AllRowFiles() {
		for i := range t.Files {
			if t.Name(i) == name {
				return t.Read(get, f.prefix, i)
			}
		}
		tables = append(tables, &rowfile.Table{Index: t.Index, Dimension: t.Dimension, Files: t.Files})
	}
	if name != model.DescriptionFile {
		return get(path.Join(f.prefix, name), model.MaxWeightsBytes)
	}
	whole := *f.bundle
	whole.SetRowFiles(tables)
	return whole.Describe()
}

// Of returns the files of a version.
func Of(ctx context.Context, store blob.Store, version *weirv1.ModelVersion) (Files, error) {
	key := path.Join(version.GetPrefix(), model.DescriptionFile)
	files := Files{Own: []string{model.DescriptionFile}, Keys: []string{key}, Shared: make(map[string]string), prefix: version.GetPrefix()}
	if version.GetRuntime() != "" {
		d, err := foreign.Read(ctx, store, version.GetPrefix())
		if err != nil {
			return Files{}, err
		}
		for name, file := range d.Files {
			files.Shared[name] = file.Digest
		}
		return files, nil
	}
	description, err := store.Get(ctx, key, model.MaxDescriptionBytes)
	if err != nil {
		return Files{}, err
	}
	var b model.Bundle
	if err := json.Unmarshal(description, &b); err != nil {
		return Files{}, blob.Damaged(key, err)
	}
	for _, name := range namesOf(&b) {
		files.Own, files.Keys = append(files.Own, name), append(files.Keys, path.Join(files.prefix, name))
	}
	for _, table := range b.AllRowFiles() {
		if table.Difference != nil {
			if _, err := table.Digest(); err != nil {
				return Files{}, blob.Damaged(key, err)
			}
			files.bundle = &b
		}
		for i := range table.Files {
			files.Own = append(files.Own, table.Name(i))
		}
		files.Keys = append(files.Keys, table.Keys(files.prefix)...)
	}
	if base := model.BaseOf(description); base.Digest != "" {
		files.Shared[model.BaseFile] = base.Digest
	}
	return files, nil
}

// namesOf returns the files that an export writes beside the description and the row files.
func namesOf(b *model.Bundle) []string {
	names := []string{model.WeightsFile}
	if b.Spec.Catalog != nil {
		names = append(names, model.CatalogFile, model.VectorsFile)
	}
	p := b.Spec.Program
	if p == nil {
		return names
	}
	if p.Layout.Network != "" {
		return append(names, model.NetworkFile)
	}
	if p.Code != "" {
		names = append(names, model.CodeFile)
	}
	if p.Lock != "" {
		names = append(names, model.LockFile)
	}
	return names
}

// VerifyWeights checks the weights of a version of release 1.1.0 or earlier, which have no checksum, against their digest.
// It takes ownership of weights.
func VerifyWeights(ctx context.Context, store blob.Store, version *weirv1.ModelVersion, weights []byte) error {
	key := path.Join(version.GetPrefix(), model.DescriptionFile)
	if hasChecksum, err := blob.Verify(ctx, store, key); hasChecksum || err != nil {
		return err
	}
	description, err := store.Get(ctx, key, model.MaxDescriptionBytes)
	if err != nil {
		return err
	}
	b, m, err := model.UnmarshalDescription(description)
	if err != nil {
		return nil // A newer release may have written it.
	}
	if err := b.TakeWeights(m, weights); err != nil {
		return blob.Damaged(path.Join(version.GetPrefix(), model.WeightsFile), err)
	}
	return nil
}
