package boost

import (
	"encoding/binary"
	"slices"
)

// The words of a snapshot's header that describe its rows. The others describe its trees.
const (
	firstRowAt     = 8
	trainingRowsAt = 16
	treesHashAt    = 24
	scoresAt       = 8 * snapshotWords
)

// snapshotParts is a decoded result of Replica.Snapshot.
type snapshotParts struct {
	rounds, first, rows, hash uint64
	training, validation      []byte // scores
}

func parseSnapshot(b []byte, outputs int) (s snapshotParts, ok bool) {
	if len(b) < scoresAt {
		return s, false
	}
	word := func(at int) uint64 { return binary.LittleEndian.Uint64(b[at:]) }
	s = snapshotParts{rounds: word(0), first: word(firstRowAt), rows: word(trainingRowsAt), hash: word(treesHashAt)}
	if s.rows > uint64((len(b)-scoresAt)/(8*outputs)) {
		return s, false
	}
	end := scoresAt + 8*outputs*int(s.rows)
	s.training, s.validation = b[scoresAt:end:end], b[end:len(b):len(b)]
	return s, true
}

func (s snapshotParts) encode() []byte {
	var header []byte
	for _, word := range [snapshotWords]uint64{s.rounds, s.first, s.rows, s.hash} {
		header = binary.LittleEndian.AppendUint64(header, word)
	}
	return slices.Concat(header, s.training, s.validation)
}

// Span is a range of rows, counted from the first training or validation row of a replica.
type Span struct{ First, End int }

// SliceSnapshot returns the snapshot that a replica with only some of the rows would have taken. outputs is the number of
// trees in a round.
func SliceSnapshot(snapshot []byte, outputs int, training, validation Span) []byte {
	s, _ := parseSnapshot(snapshot, outputs)
	s.first = s.first + uint64(training.First)
	s.rows = uint64(training.End - training.First)
	s.training = s.training[8*outputs*training.First : 8*outputs*training.End]
	s.validation = s.validation[8*outputs*validation.First : 8*outputs*validation.End]
	return s.encode()
}

// JoinSnapshots is the inverse of SliceSnapshot. It returns nil unless the snapshots are of consecutive rows and of the
// same trees.
func JoinSnapshots(snapshots [][]byte, outputs int) []byte {
	var joined snapshotParts
	for i, snapshot := range snapshots {
		s, ok := parseSnapshot(snapshot, outputs)
		if i == 0 {
			joined.rounds, joined.first, joined.hash = s.rounds, s.first, s.hash
		}
		if !ok || s.rounds != joined.rounds || s.hash != joined.hash || s.first != joined.first+joined.rows {
			return nil
		}
		joined.rows += s.rows
		joined.training = append(joined.training, s.training...)
		joined.validation = append(joined.validation, s.validation...)
	}
	return joined.encode()
}
