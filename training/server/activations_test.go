package server

import (
	"testing"

	"github.com/weir-ml/weir/internal/transport/wire"
	"github.com/weir-ml/weir/training"
)

func TestTiedTensorsDoNotCountAsActivations(t *testing.T) {
	const gibibytes = 5
	piece := make([]byte, 1<<20)
	post := func(a *Activations) (err error) {
		for phase := uint32(0); phase < gibibytes<<10 && err == nil; phase++ {
			err = a.Handle(&Frame{Header: wire.Header{Type: training.FramePost, Hi: phase}, Payload: Payload{Bytes: piece}}, new(Out))
		}
		return err
	}
	if post(NewActivations(0)) == nil {
		t.Errorf("%d GiB of activations were accepted", gibibytes)
	}
	if err := post(NewActivations(gibibytes << 30)); err != nil {
		t.Errorf("%d GiB of tied tensors: %v", gibibytes, err)
	}
}
