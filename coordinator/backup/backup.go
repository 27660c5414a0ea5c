// Package backup reads and writes backup files, which hold a point-in-time copy of the cluster state.
//
// A backup is a tar archive compressed with zstd, whose checksum also detects corruption:
//
//	about.json  an About, at most maxMetadataBytes bytes
//	secret      the cluster secret, if it was requested
//	state       an encoded weirv1.ClusterState
//
// Models, checkpoints, logs and files of runs are in the blob store and are not included. Start with Write and Open.
package backup

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/klauspost/compress/zstd"
)

// Format is the version of the file format that Write produces. Older versions stay readable.
const Format = 1

// About is the metadata of a backup.
type About struct {
	Format int       `json:"format"`
	Made   time.Time `json:"made"`
	// Version is the release of Weir that wrote the backup.
	Version string `json:"version"`
	// Cluster is the digest of the key that identifies the cluster.
	Cluster string `json:"cluster"`
	// Storage is the URL of the blob store.
	Storage string `json:"storage"`
	// Term is the Raft term of the last entry in the state.
	Term uint64 `json:"term"`
}

const (
	maxMetadataBytes = 1 << 20
	maxSecretBytes   = 64 << 10
)

const (
	metadataName = "about.json"
	secretName   = "secret"
	stateName    = "state"
)

// Write writes a backup to w. It calls state.WriteTo twice, first to measure the size. An empty secret is omitted.
func Write(w io.Writer, about About, secret string, state io.WriterTo) error {
	about.Format = Format
	description, err := json.Marshal(about)
	if err != nil {
		return err
	}
	encoder, err := zstd.NewWriter(w)
	if err != nil {
		return err
	}
	archive := tar.NewWriter(encoder)
	add := func(name string, size int64, write func() error) error {
		if err := archive.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o600, ModTime: about.Made, Format: tar.FormatPAX}); err != nil {
			return err
		}
		return write()
	}
	addString := func(name, content string) error {
		return add(name, int64(len(content)), func() error { _, err := io.WriteString(archive, content); return err })
	}
	err = addString(metadataName, string(description))
	if err == nil && secret != "" {
		err = addString(secretName, secret)
	}
	if err == nil {
		var size int64
		if size, err = state.WriteTo(io.Discard); err == nil {
			err = add(stateName, size, func() error { _, err := state.WriteTo(archive); return err })
		}
	}
	if err != nil {
		return errors.Join(fmt.Errorf("write a backup: %w", err), encoder.Close())
	}
	return errors.Join(archive.Close(), encoder.Close())
}

// Backup is a backup file that is open for reading.
type Backup struct {
	About About
	// Secret is the cluster secret, or empty if the backup does not include it.
	Secret string
	// State is the encoded state. Reading it to EOF verifies the whole file.
	State io.Reader

	decoder *zstd.Decoder
}

// Close releases the decompressor.
func (b *Backup) Close() { b.decoder.Close() }

var errNotBackup = errors.New("not a cluster backup, or the file is truncated")

// Open reads a backup's metadata and secret, and positions State for reading. The caller must close the result.
func Open(r io.Reader) (*Backup, error) {
	decoder, err := zstd.NewReader(r)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNotBackup, err)
	}
	b := &Backup{decoder: decoder}
	if err := b.open(); err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

func (b *Backup) open() error {
	archive := tar.NewReader(b.decoder)
	for {
		header, err := archive.Next()
		if err != nil {
			return fmt.Errorf("%w: %w", errNotBackup, err)
		}
		switch header.Name {
		case metadataName:
			content, err := io.ReadAll(io.LimitReader(archive, maxMetadataBytes))
			if err == nil {
				err = json.Unmarshal(content, &b.About)
			}
			if err != nil {
				return fmt.Errorf("%w: %w", errNotBackup, err)
			}
			if b.About.Format > Format {
				return errors.New("the backup was written by a newer release of Weir; install that release first")
			}
		case secretName:
			content, err := io.ReadAll(io.LimitReader(archive, maxSecretBytes))
			if err != nil {
				return fmt.Errorf("%w: %w", errNotBackup, err)
			}
			b.Secret = string(content)
		case stateName:
			if b.About.Format == 0 {
				return errNotBackup
			}
			b.State = &verifyingReader{archive, b.decoder}
			return nil
		}
	}
}

// verifyingReader reads the state and, at its end, drains the rest of the file to detect truncation and corruption.
type verifyingReader struct {
	state io.Reader
	rest  io.Reader
}

func (v *verifyingReader) Read(p []byte) (int, error) {
	n, err := v.state.Read(p)
	if !errors.Is(err, io.EOF) {
		return n, err
	}
	if _, restErr := io.Copy(io.Discard, v.rest); restErr != nil {
		return n, fmt.Errorf("the backup is damaged: %w", restErr)
	}
	return n, err
}
