package proxy

import (
	"bytes"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/weir-ml/weir/internal/wait"
)

func TestSpoolStaysWithinItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSpool(3 * blockBytes)
		upload := func(size int) (release func(), err error) {
			_, release, err = s.readBody(httptest.NewRequest("POST", "/put", bytes.NewReader(make([]byte, size))))
			return release, err
		}
		if _, err := upload(3*blockBytes + 1); err == nil || !strings.Contains(err.Error(), "ephemeral-storage") {
			t.Errorf("an upload above the limit: got %v", err)
		}
		releaseFirst, err := upload(2 * blockBytes)
		if err != nil {
			t.Fatal(err)
		}
		second := make(chan struct{})
		go func() {
			defer close(second)
			release, err := upload(2 * blockBytes)
			if err != nil {
				t.Error(err)
				return
			}
			release()
		}()
		synctest.Wait()
		if wait.IsClosed(second) {
			t.Error("two uploads were spooled together, although they exceed the limit")
		}
		releaseFirst()
		<-second
	})
}
