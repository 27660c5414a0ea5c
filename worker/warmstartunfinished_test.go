package worker_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/edition"
)

func TestFilesOfAnUnfinishedEpochStayNew(t *testing.T) {
	files := clickFiles(t, rand.New(rand.NewPCG(5, 0)), 3, 80) // A file lasts for 10 steps.
	for name, test := range map[string]struct {
		stopAfter uint64
		wantSteps uint64
	}{
		"before the last step": {9, 20},
		"after a whole epoch":  {10, 10},
	} {
		t.Run(name, func(t *testing.T) {
			inEdition := func(d *dataloader.Description) { d.Edition = edition.Newest }
			c := newChain(t)
			c.train(clicksConfig(), splitClicks(t, files[:1], inEdition))
			stopped := clicksConfig()
			stopped.Epochs = 2
			stopped.StopAfter = test.stopAfter
			c.train(stopped, splitClicks(t, files[:2], inEdition))
			c.export()

			all := splitClicks(t, files, inEdition)
			notes := c.train(clicksConfig(), all).Notes
			isNoted := strings.Contains(notes, "did not complete an epoch over 1.csv,")
			if c.last.Version != test.wantSteps || isNoted != (test.wantSteps == 20) {
				t.Errorf("trained %d steps, want %d; notes: %s", c.last.Version, test.wantSteps, notes)
			}
			wantText(t, c.failure(clicksConfig(), all), "already trained on this data")
		})
	}
}

func TestFilesStayNewAfterEarlyStopping(t *testing.T) {
	files := clickFiles(t, rand.New(rand.NewPCG(5, 0)), 1, 800)
	data := splitClicks(t, files)
	config := clicksConfig()
	config.Optimizer.Rate = 10 // The score soon gets worse.
	config.Validation = &data
	config.ValidateEvery = 1
	config.Patience = 1
	c := newChain(t)
	c.train(config, data)
	wantText(t, c.train(clicksConfig(), data).Notes, "did not complete an epoch over 0.csv")
}
