package backup_test

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/weir-ml/weir/coordinator/backup"
)

// fakeState is an io.WriterTo that can be written repeatedly.
type fakeState struct{ content []byte }

func (s fakeState) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(s.content)
	return int64(n), err
}

func TestRoundTrip(t *testing.T) {
	for _, secret := range []string{"", "of the cluster"} {
		var file bytes.Buffer
		if err := backup.Write(&file, backup.About{Term: 7}, secret, fakeState{[]byte("all that is known")}); err != nil {
			t.Fatal(err)
		}
		b, err := backup.Open(&file)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		state, err := io.ReadAll(b.State)
		if err != nil || string(state) != "all that is known" || b.Secret != secret || b.About.Term != 7 {
			t.Errorf("got state %q, secret %q and %+v (%v)", state, b.Secret, b.About, err)
		}
	}
}

func TestTruncatedOrInvalidFileIsRejected(t *testing.T) {
	var file bytes.Buffer
	if err := backup.Write(&file, backup.About{}, "", fakeState{[]byte(strings.Repeat("all that is known ", 10_000))}); err != nil {
		t.Fatal(err)
	}
	content := file.Bytes()
	read := func(content []byte) error {
		b, err := backup.Open(bytes.NewReader(content))
		if err != nil {
			return err
		}
		defer b.Close()
		_, err = io.Copy(io.Discard, b.State)
		return err
	}
	if err := read(content); err != nil {
		t.Fatal(err)
	}
	for length := range len(content) {
		if read(content[:length]) == nil {
			t.Errorf("a backup truncated to %d of %d bytes was accepted", length, len(content))
		}
	}
	if read([]byte("no backup")) == nil {
		t.Error("arbitrary text was accepted as a backup")
	}
}
