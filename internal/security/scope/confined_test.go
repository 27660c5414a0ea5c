package scope_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/internal/blob/cas"
	"github.com/weir-ml/weir/internal/security/scope"
)

func randomBytes(seed byte, n int) []byte {
	content := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(content) // It never fails.
	return content
}

func teamScope(name string) *weirv1.TaskScope { return &weirv1.TaskScope{Team: name} }

func confined(blobs blob.Store, team string) scope.Confined {
	return scope.Confined{Store: scope.New(blobs, teamScope(team))}
}

// plain hides every method but those of blob.Store, as a proxy does.
type plain struct{ blob.Store }

// objectsOf returns the objects of a well-behaved task behind a proxy.
func objectsOf(blobs blob.Store, team string) cas.Store {
	return cas.New(scope.New(plain{confined(blobs, team)}, teamScope(team)))
}

func TestConfinedTasksOwnWhatTheyStore(t *testing.T) {
	ctx, blobs := t.Context(), newStore(t)
	for _, content := range [][]byte{[]byte("small"), bytes.Repeat([]byte("compressed"), 1000), randomBytes(1, 2*cas.ChunkBytes+1)} {
		dep := cas.Digest([]byte("dependency"))
		for _, team := range []string{"a", "a", "b"} { // Team b supplies content that exists.
			ref, err := objectsOf(blobs, team).Put(ctx, content, dep)
			if err != nil {
				t.Fatal(err)
			}
			for name, reader := range map[string]cas.Store{"confined": objectsOf(blobs, team), "trusted": cas.New(scope.New(blobs, teamScope(team)))} {
				if got, err := reader.Get(ctx, ref.Digest, ref.Bytes); err != nil || !bytes.Equal(got, content) {
					t.Errorf("a %s task of team %s reads %d of %d bytes: %v", name, team, len(got), len(content), err)
				}
			}
			if _, deps, err := cas.New(blobs).Needs(ctx, ref.Digest); err != nil || len(deps) != 1 {
				t.Errorf("an object of %d bytes has the dependencies %v: %v", len(content), deps, err)
			}
			if _, err := objectsOf(blobs, "c").Get(ctx, ref.Digest, ref.Bytes); !errors.Is(err, blob.ErrNotFound) {
				t.Errorf("another team reads an object of %d bytes: %v", len(content), err)
			}
		}
	}
}

func TestConfinedClientCannotClaimAnObject(t *testing.T) {
	ctx, blobs := t.Context(), newStore(t)
	put := func(team string, content []byte) (digest string, chunks []string) {
		ref, err := objectsOf(blobs, team).Put(ctx, content)
		if err == nil {
			chunks, _, err = cas.New(blobs).Needs(ctx, ref.Digest)
		}
		if err != nil {
			t.Fatal(err)
		}
		return ref.Digest, chunks
	}
	small, _ := put("owner", []byte("secret"))
	large, chunks := put("owner", randomBytes(1, cas.ChunkBytes+1))
	_, ownChunks := put("other", randomBytes(2, cas.ChunkBytes+1))
	list := func(chunks []string) []byte {
		return fmt.Appendf(nil, `{"bytes":%d,"chunks":[%q,%q]}`+"\n", cas.ChunkBytes+1, chunks[0], chunks[1])
	}
	client, fresh := confined(blobs, "other"), cas.Digest([]byte("fresh"))
	for _, digest := range []string{small, large, chunks[0], fresh} {
		// Errors do not matter here, only what the client can read afterward.
		_, _ = client.Create(ctx, scope.OwnersPrefix+digest+"/other", nil)
		_ = client.Put(ctx, scope.OwnersPrefix+digest+"/other", nil)
		_ = client.PutUnsynced(ctx, scope.OwnersPrefix+digest+"/other", nil)
		_ = client.Delete(ctx, scope.OwnersPrefix+digest+"/owner")
		_ = client.Delete(ctx, cas.Prefix+digest)
		forgeries := [][]byte{nil, []byte(`{"bytes":5}` + "\nwrong"), list(chunks)}
		if digest != fresh {
			forgeries = append(forgeries, list(ownChunks))
		}
		for _, forged := range forgeries {
			_, _ = client.Create(ctx, cas.Prefix+digest, forged)
			_ = client.Put(ctx, cas.Prefix+digest, forged)
			_ = client.PutUnsynced(ctx, cas.Prefix+digest, forged)
		}
		exists, _ := client.Touch(ctx, cas.Prefix+digest)
		owners, _ := client.List(ctx, scope.OwnersPrefix+digest+"/")
		_, getErr := client.Get(ctx, cas.Prefix+digest, 1<<30)
		_, _, streamErr := client.Stream(ctx, cas.Prefix+digest, 1<<30)
		if exists || len(owners) > 0 || !errors.Is(getErr, blob.ErrNotFound) || !errors.Is(streamErr, blob.ErrNotFound) {
			t.Errorf("%s: touch %v, owners %v, get %v, stream %v", digest, exists, owners, getErr, streamErr)
		}
	}
	for _, prefix := range []string{"", cas.Prefix, scope.OwnersPrefix} {
		if listed, _ := client.List(ctx, prefix); len(listed) > 0 {
			t.Errorf("the prefix %q lists %v", prefix, listed)
		}
	}
	for _, digest := range []string{small, large} {
		if err := objectsOf(blobs, "owner").Verify(ctx, digest); err != nil {
			t.Errorf("the owner's object is damaged: %v", err)
		}
	}
}

func TestWriteOnlyKeysCannotBeRead(t *testing.T) {
	ctx, client := t.Context(), confined(newStore(t), "a")
	client.WriteOnly = []string{"requests/"}
	putErr := client.Put(ctx, "requests/a", nil)
	_, _, readErr := client.Stream(ctx, "requests/a", 1)
	if putErr != nil || !errors.Is(readErr, blob.ErrNotFound) || client.Delete(ctx, "requests/a") == nil {
		t.Errorf("put %v, read %v", putErr, readErr)
	}
}
