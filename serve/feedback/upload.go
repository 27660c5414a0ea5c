package feedback

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/serve/traffic"
)

// Upload moves the completed journals in dir, including the journals of gateways that crashed, to the blob store and tags
// them with the node's name. The agent calls it every UploadInterval, and the next call resumes after an error. Upload is
// idempotent: a journal that is uploaded again after a crash gets the same keys.
func Upload(ctx context.Context, dir string, store blob.Store, node string) error {
	_, err := uploadAll(ctx, dir, store, &weirv1.TrialNews{Nodes: []string{strings.ToValidUTF8(node, "?")}}, segmentKey)
	return err
}

// uploadAll stores each completed journal in dir as one segment per id, with origin appended, and then deletes it. It
// returns the names of the other journals.
func uploadAll(ctx context.Context, dir string, store blob.Store, origin proto.Message, keyOf func(id uint64, name string) string) (open []string, err error) {
	from, _ := proto.Marshal(origin) // Marshaling valid UTF-8 cannot fail.
	put := func(name string, journal []byte) error {
		for id, events := range splitFrames(journal) {
			compressed, err := compress(append(events, from...))
			if err != nil {
				return err
			}
			if err := store.Put(ctx, keyOf(id, name), compressed); err != nil {
				return err
			}
		}
		return nil
	}
	entries, err := os.ReadDir(dir) // sorted by name, so each gateway's journals are in order
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("feedback: %w", err)
	}
	for _, entry := range entries {
		name, isJournal := strings.CutSuffix(entry.Name(), journalSuffix)
		if !isJournal {
			continue
		}
		if err := uploadFile(filepath.Join(dir, entry.Name()), name, put); errors.Is(err, errOpen) {
			open = append(open, name)
		} else if err != nil {
			return nil, fmt.Errorf("feedback: upload %s: %w", entry.Name(), err)
		}
	}
	return open, nil
}

var errOpen = errors.New("a gateway is still writing to the journal")

// uploadFile uploads and deletes one journal.
func uploadFile(path, name string, put func(name string, journal []byte) error) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := tryLock(file); errors.Is(err, unix.EWOULDBLOCK) {
		return errOpen
	} else if err != nil {
		return err
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if err := put(name, content); err != nil {
		return err
	}
	return os.Remove(path)
}

// splitFrames concatenates a journal's payloads by key. Concatenated protobuf messages decode as one merged message.
func splitFrames(journal []byte) map[uint64][]byte {
	all := make(map[uint64][]byte)
	for {
		rollout, events, rest, ok := nextFrame(journal)
		if !ok {
			break
		}
		all[rollout], journal = append(all[rollout], events...), rest
	}
	return all
}

// prefix is the blob store directory for rollouts. Each rollout has a subdirectory, named by the hash of its id, with
// segments in news/GATEWAY.NUMBER and aggregates in sums/NUMBER. Each deployment has the same kind of subdirectory, with
// its DeploymentID as the id.
const (
	prefix     = "trials/" // the stored name for rollouts
	segmentDir = "news/"
)

// Dir returns the blob store directory of a rollout, or of a DeploymentID.
func Dir(id string) string { return rolloutPrefix(traffic.RolloutHash(id)) }

func rolloutPrefix(rollout uint64) string { return fmt.Sprintf("%s%016x/", prefix, rollout) }

func segmentKey(rollout uint64, name string) string {
	return rolloutPrefix(rollout) + segmentDir + name
}

// compress compresses an object for the blob store. It uses the fastest level, because keys are hashes and compress
// poorly.
func compress(content []byte) ([]byte, error) {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<20), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, fmt.Errorf("compress: %w", err)
	}
	defer encoder.Close()
	return encoder.EncodeAll(content, nil), nil
}

// decompress decompresses content and unmarshals it into m.
func decompress(content []byte, m proto.Message) error {
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxSumsBytes))
	if err != nil {
		return fmt.Errorf("decompress: %w", err)
	}
	defer decoder.Close()
	if content, err = decoder.DecodeAll(content, nil); err != nil {
		return fmt.Errorf("decompress: %w", err)
	}
	return proto.Unmarshal(content, m)
}
