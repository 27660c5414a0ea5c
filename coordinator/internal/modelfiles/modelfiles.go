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
)

// Files are the files of a version, by their names in a pulled model.
type Files struct {
	// Own are in the directory of the version.
	Own []string
	// Shared maps the others to their digests in content-addressed storage.
	Shared map[string]string
}

// Of returns the files of a version.
func Of(ctx context.Context, store blob.Store, version *weirv1.ModelVersion) (Files, error) {
	files := Files{Own: []string{model.DescriptionFile}, Shared: make(map[string]string)}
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
	key := path.Join(version.GetPrefix(), model.DescriptionFile)
	description, err := store.Get(ctx, key, model.MaxDescriptionBytes)
	if err != nil {
		return Files{}, err
	}
	var b model.Bundle
	if err := json.Unmarshal(description, &b); err != nil {
		return Files{}, blob.Damaged(key, err)
	}
	files.Own = append(files.Own, namesOf(&b)...)
	if base := model.BaseOf(description); base.Digest != "" {
		files.Shared[model.BaseFile] = base.Digest
	}
	return files, nil
}

// namesOf returns the files that an export writes beside the description.
func namesOf(b *model.Bundle) []string {
	names := []string{model.WeightsFile}
	for _, table := range b.AllRowFiles() {
		for i := range table.Files {
			names = append(names, table.Name(i))
		}
	}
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
