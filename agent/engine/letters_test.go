package engine_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/weir-ml/weir/agent/engine"
	"github.com/weir-ml/weir/internal/blob"
)

func TestPlaceGoesToOneSuccessor(t *testing.T) {
	store, err := blob.Open(t.Context(), "mem://")
	if err != nil {
		t.Fatal(err)
	}
	letters, err := engine.OpenLetters(store, "hpc-7", engine.NewLetterKey())
	if err != nil {
		t.Fatal(err)
	}
	const id = "R/train/1/worker/0/1"
	box := letters.Box(id)
	look := func(wantStop bool, want string) {
		t.Helper()
		if stop, successor, err := box.Look(t.Context()); err != nil || stop != wantStop || string(successor) != want {
			t.Errorf("Poll = %v, %q, %v; want %v, %q", stop, successor, err, wantStop, want)
		}
	}
	look(false, "")
	for range 2 { // Stop is idempotent
		if err := letters.Stop(t.Context(), id); err != nil {
			t.Fatal(err)
		}
	}
	look(true, "")
	look(false, "")
	for range 2 {
		if ok, err := letters.Succeed(t.Context(), id, []byte("secret order")); err != nil || !ok {
			t.Fatalf("Replace failed: %v", err)
		}
	}
	if successor, err := box.Close(t.Context()); err != nil || string(successor) != "secret order" {
		t.Errorf("Close after Replace = %q, %v; want the replacement", successor, err)
	}

	const other = "R/train/1/worker/1/1"
	if successor, err := letters.Box(other).Close(t.Context()); err != nil || successor != nil {
		t.Errorf("Close without a replacement = %q, %v", successor, err)
	}
	if ok, err := letters.Succeed(t.Context(), other, []byte("late")); err != nil || ok {
		t.Errorf("Replace of a released slot succeeded or failed with %v", err)
	}

	stored, err := store.List(t.Context(), "")
	if err != nil || len(stored) == 0 {
		t.Fatal(err)
	}
	for _, object := range stored {
		content, err := store.Get(t.Context(), object.Key, 1<<20)
		if err != nil || bytes.Contains(content, []byte("secret")) {
			t.Errorf("%s is not encrypted: %q, %v", object.Key, content, err)
		}
	}
	if err := engine.Delete(t.Context(), store, "hpc-7"); err != nil {
		t.Error(err)
	}
	if stored, err = store.List(t.Context(), ""); err != nil || len(stored) > 0 {
		t.Errorf("left over: %v, %v", stored, err)
	}
}

func TestOrdersOfAGangArePacked(t *testing.T) {
	long := `{"spec":"` + strings.Repeat("x", 5000) + `"}`
	text, err := engine.Pack([][][]byte{{[]byte(long), []byte(`{"a":1}`)}, {[]byte(`{"b":2}`)}})
	if err != nil {
		t.Fatal(err)
	}
	if len(text) > 1000 || strings.ContainsAny(text, "{\"'$`") {
		t.Errorf("%d bytes: %s", len(text), text)
	}
	for given, want := range map[string]string{text + "\n": "[" + long + `,{"a":1}]` + "\n" + `[{"b":2}]` + "\n", `{"a":1}`: `{"a":1}`} {
		read, err := engine.Unpack(strings.NewReader(given))
		if err != nil {
			t.Fatal(err)
		}
		var got bytes.Buffer
		if _, err := got.ReadFrom(read); err != nil || got.String() != want {
			t.Errorf("%q became %q, %v", given, got.String(), err)
		}
	}
	if _, err := engine.Unpack(strings.NewReader("no orders")); err == nil {
		t.Error("Unpack accepted invalid input")
	}
}
