package audit

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
)

// Scan visits the records in all batches after the given one, oldest first. Unlike Log.Read it needs no leader, and
// continues past missing and damaged batches, which it reports as problems.
func Scan(ctx context.Context, store blob.Store, after uint64, visit func(*weirv1.AuditRecord)) (problems []string, err error) {
	objects, err := store.List(ctx, prefix)
	if err != nil {
		return nil, fmt.Errorf("audit: %w", err)
	}
	var batches []uint64
	for _, object := range objects {
		batch, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimPrefix(object.Key, prefix), ".jsonl"), 10, 64)
		if err == nil && batch > after {
			batches = append(batches, batch)
		}
	}
	l := &Log{store: store}
	for group := range slices.Chunk(batches, readAhead) {
		for i, part := range l.readBatches(ctx, group) {
			if group[i] != after+1 {
				problems = append(problems, fmt.Sprintf("audit: %s is missing", key(after+1)))
			}
			after = group[i]
			if errors.Is(part.err, errDamaged) {
				problems = append(problems, part.err.Error())
			} else if part.err != nil {
				return nil, part.err
			}
			for _, found := range part.records {
				visit(found.record)
			}
		}
	}
	return problems, nil
}
