package series

import (
	"context"
	"errors"

	"github.com/weir-ml/weir/internal/blob"
)

// ledgerSuffix is appended to a step's name to form its ledger directory. Step names contain no dots, so it cannot
// collide.
const ledgerSuffix = ".ledger"

// maxLedgerBytes limits the size of a ledger.
const maxLedgerBytes = 1 << 20

// PutLedger stores a step's time accounting so far. writer identifies the writer; the one that sorts last wins.
func PutLedger(ctx context.Context, store blob.Store, run, step, writer string, content []byte) error {
	return store.PutUnsynced(ctx, Folder(run)+step+ledgerSuffix+"/"+writer+".json", content)
}

// Ledger returns the ledger of the last writer, or nil if there is none.
func Ledger(ctx context.Context, store blob.Store, run, step string) ([]byte, error) {
	objects, err := store.List(ctx, Folder(run)+step+ledgerSuffix+"/")
	if err != nil || len(objects) == 0 {
		return nil, err
	}
	content, err := store.Get(ctx, objects[len(objects)-1].Key, maxLedgerBytes)
	if errors.Is(err, blob.ErrNotFound) {
		return nil, nil // The run was deleted concurrently.
	}
	return content, err
}
