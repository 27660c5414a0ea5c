package serve

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weir-ml/weir/inference/protocol"
	"github.com/weir-ml/weir/serve/mux"
)

func TestUndeployedVersionEvictsNoDeployedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newSlowStore(t)
		versions := store.versions(t, 2)
		p := New(Config{Store: store})
		defer p.Close()
		deployed, err := p.acquire(t.Context(), versions[0])
		if err != nil {
			t.Fatal(err)
		}
		p.cache.pin(deployed, 1)
		p.cache.release(deployed)
		p.cache.resize(p.cache.bytesOf(deployed))

		undeployed := proto.CloneOf(versions[1])
		undeployed.Undeployed = true
		request := &protocol.Request{Deployment: "shapes", Version: undeployed}
		_, err = p.open(t.Context(), request)
		if err == nil || p.cache.find(versions[0]) == nil {
			t.Fatal("the deployed version was evicted")
		}
		if needed, isRefusal := mux.NeededMemory(p.errorResponse(request, err)); !isRefusal || needed == 0 {
			t.Errorf("%v is not a refusal with the size of the version", err)
		}

		// The cached refusal does not apply to a deployment of the same version.
		entry, err := p.acquire(t.Context(), versions[1])
		if err != nil {
			t.Fatal(err)
		}
		p.cache.release(entry)
		time.Sleep(failureTTL)
	})
}
