package series

import (
	"context"
	"errors"

	"github.com/weir-ml/weir/internal/blob"
)

// ledgerSuffix ends the folder that lies beside the points of a step. No step has a name with a dot.
const ledgerSuffix = ".ledger"

// maxLedgerBytes bounds a ledger.
const maxLedgerBytes = 1 << 20

// PutLedger stores where the time of a step went so far. turn names who writes; of several writers the last by name counts.
func PutLedger(ctx context.Context, store blob.Store, run, step, turn string, content []byte) error {
	return store.PutUnsynced(ctx, Folder(run)+step+ledgerSuffix+"/"+turn+".json", content)
}

// Ledger returns what was stored by the last writer, or nil if there was none.
func Ledger(ctx context.Context, store blob.Store, run, step string) ([]byte, error) {
	objects, err := store.List(ctx, Folder(run)+step+ledgerSuffix+"/")
	if err != nil || len(objects) == 0 {
		return nil, err
	}
	content, err := store.Get(ctx, objects[len(objects)-1].Key, maxLedgerBytes)
	if errors.Is(err, blob.ErrNotFound) {
		return nil, nil // The run was deleted meanwhile.
	}
	return content, err
}
