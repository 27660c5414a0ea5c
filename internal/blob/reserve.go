package blob

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
)

const (
	reserveDir = "~reserve"
	// The reserve is released in pieces that are too small for the chunks which blocked tasks keep trying to write.
	reservePieces, pieceBytes = 16, 256 << 10
	// recordBytes is enough for the usual record of a deletion.
	recordBytes = 32 << 10
	// minFreeBytes is the free space below which a store is full. It covers the reserve and one chunk of a file.
	minFreeBytes = 2 * reservePieces * pieceBytes
)

// IsNoSpace reports whether err means that a file system is full.
func IsNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// Reserve is space that is set aside in a directory store, because a deletion must be recorded before it frees any (ST3).
// The reserve of a bucket is empty, and a bucket is never full.
type Reserve struct{ store string }

// ReserveOf returns the reserve of the store at a URL.
func ReserveOf(rawURL string) Reserve {
	store, _ := DirectoryOf(rawURL)
	return Reserve{store}
}

// isMounted keeps files out of an empty mount point.
func (r Reserve) isMounted() bool { return r.store != "" && IsStore(r.store) }

func (r Reserve) piece(i int) string { return filepath.Join(r.store, reserveDir, strconv.Itoa(i)) }

// Fill creates the missing pieces, unless the store is full.
func (r Reserve) Fill() error {
	var missing []string
	for i := range reservePieces {
		if info, err := os.Stat(r.piece(i)); err != nil || info.Size() != pieceBytes {
			missing = append(missing, r.piece(i))
		}
	}
	if len(missing) == 0 || !r.isMounted() || r.IsStoreFull() {
		return nil
	}
	if err := os.MkdirAll(filepath.Join(r.store, reserveDir), 0o750); err != nil {
		return err
	}
	for _, piece := range missing {
		if err := os.WriteFile(piece, incompressiblePiece(), 0o640); err != nil {
			return err
		}
	}
	return nil
}

// IsStoreFull reports whether the store has almost no free space. It tries a write, because statfs does not show quotas.
func (r Reserve) IsStoreFull() bool { return r.lacksRoom(minFreeBytes) }

func (r Reserve) lacksRoom(bytes int) bool {
	if !r.isMounted() {
		return false
	}
	file, err := os.CreateTemp(filepath.Join(r.store, tempDir), "")
	if err != nil {
		return IsNoSpace(err)
	}
	defer os.Remove(file.Name()) // Otherwise removeStaleTemps removes it.
	for piece := incompressiblePiece(); bytes > 0 && err == nil; bytes -= pieceBytes {
		_, err = file.Write(piece[:min(bytes, pieceBytes)])
	}
	return IsNoSpace(errors.Join(err, file.Close()))
}

func incompressiblePiece() []byte {
	piece := make([]byte, pieceBytes)
	rand.Read(piece)
	return piece
}

// Spend calls write, which must be idempotent, and releases as much of the reserve as it needs to succeed.
func (r Reserve) Spend(ctx context.Context, write func() error) error {
	if r.lacksRoom(recordBytes) {
		r.release(1)
	}
	for pieces := 1; ; pieces *= 2 {
		if err := write(); err == nil || ctx.Err() != nil || !r.IsStoreFull() || !r.release(pieces) {
			return err
		}
	}
}

// release deletes up to some number of pieces, and reports whether there were any.
func (r Reserve) release(pieces int) bool {
	released := 0
	for i := 0; i < reservePieces && released < pieces; i++ {
		if os.Remove(r.piece(i)) == nil {
			released++
		}
	}
	return released > 0
}
