package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/inference/reader"
	"github.com/weir-ml/weir/inference/retrieval"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/workflow"
)

// BuildCatalog stores the catalog of a training job, and completes config.Model with it. The catalog has the items of the
// training set, and the items of catalog.data or else of the earlier model. earlier is nil without a warm start, and
// earlierDir is the earlier model's directory if that model was exported. Every worker builds the same catalog.
func BuildCatalog(ctx context.Context, step Step, config *workflow.TrainConfig, earlier *model.CatalogSpec, earlierDir string) (*model.Catalog, error) {
	spec := *config.Model.Catalog
	if earlier != nil {
		if earlier.By != spec.By || !slices.Equal(earlier.Numbers, spec.Numbers) || !slices.Equal(earlier.Categories, spec.Categories) {
			return nil, Permanent(errors.New("from: the earlier model's catalog has other columns; " +
				"use the same 'by', 'categories' and 'numbers', or train a new model"))
		}
		spec.Features = earlier.Features
	}
	b, err := retrieval.NewBuilder(spec, config.Data.Schema)
	if err != nil {
		return nil, Permanent(err)
	}
	if config.Catalog.Data != "" {
		if err := readItems(ctx, step, config, b); err != nil {
			return nil, DataError(fmt.Errorf("catalog: %w", err))
		}
	} else if earlier != nil {
		inherited, err := reader.Catalog(ctx, step.Store, earlierDir, earlier)
		if err != nil {
			return nil, CheckpointError(err)
		}
		b.Inherit(inherited)
	}
	listed := b.Len()
	err = dataloader.ReadTexts(ctx, step.files().Of(config.Data), config.Data, []string{spec.By}, func(fields []string) error { return b.Mention(fields[0]) })
	if err != nil {
		return nil, DataError(err)
	}
	if added := b.Len() - listed; added > 0 && config.Catalog.Data != "" {
		step.Notes.Notef("catalog: %d items of the training set are not in catalog.data, and were added without features; "+
			"list them there, or remove their records", added)
	}
	catalog, spec, err := b.Finish()
	if err != nil {
		return nil, Permanent(err)
	}
	content, err := retrieval.Marshal(catalog)
	if err != nil {
		return nil, err
	}
	ref, err := cas.New(step.Store).Put(ctx, content)
	if err != nil {
		return nil, fmt.Errorf("store the catalog: %w", err)
	}
	spec.Digest, config.Model.Catalog = ref.Digest, &spec
	return catalog, nil
}

// readItems adds the records of catalog.data to a catalog.
func readItems(ctx context.Context, step Step, config *workflow.TrainConfig, b *retrieval.Builder) error {
	spec, schema, open := config.Model.Catalog, config.Data.Schema, step.files().Open
	files, err := step.resolve(ctx, config.Catalog.Data, dataloader.Preparation{Lists: dataloader.ListColumns(schema.Edition, spec.Categories)})
	if err != nil {
		return err
	}
	source, err := step.newSource(files, nil, schema.MissingValues)
	if err != nil {
		return err
	}
	names, err := source.Names(ctx, open)
	if err != nil {
		return err
	}
	columns := slices.Concat([]string{spec.By}, spec.Numbers, b.Columns())
	signature, err := schema.Signature()
	if err != nil {
		return err
	}
	for _, input := range signature.Inputs {
		if slices.Contains(columns[1:], input.Name) {
			return fmt.Errorf("column %s describes the item, but is also an input of the query, which would reveal the item; "+
				"add it to 'ignore' in the split step", input.Name)
		}
	}
	unused := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(columns, name) })
	if len(unused) > 0 && len(columns) == 1 {
		step.Notes.Notef("catalog: the columns %.200s are not used; list item features under catalog.categories or catalog.numbers", strings.Join(unused, ", "))
	}
	return source.Read(ctx, open, columns, func(fields []string, at *dataloader.Place) error {
		numbers := make([]float32, len(spec.Numbers))
		texts := make([]string, len(b.Columns()))
		for i := range numbers {
			if numbers[i], err = at.Number(1+i, fields[1+i]); err != nil {
				return err
			}
		}
		for i := range texts {
			texts[i] = strings.Clone(fields[1+len(numbers)+i])
		}
		if err := b.Describe(fields[0], numbers, texts); err != nil {
			return at.Wrong(0, err)
		}
		return nil
	})
}

// catalogFiles returns the files that a bundle has for its catalog, if any.
func catalogFiles(b *model.Bundle) (files map[string][]byte, err error) {
	files = make(map[string][]byte)
	if b.Catalog == nil {
		return files, nil
	}
	if files[model.CatalogFile], err = retrieval.Marshal(b.Catalog); err == nil {
		files[model.VectorsFile], err = retrieval.MarshalVectors(b)
	}
	return files, err
}
