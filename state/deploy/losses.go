package deploy

import (
	"cmp"
	"fmt"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow/wording"
)

// MaxRecordedLosses is how many lost processes a pool or deployment records. They are stored apart from the notes, so that
// a crash loop cannot displace the history of versions.
const MaxRecordedLosses = 10

// DescribeLoss returns a sentence about a lost serving process.
func DescribeLoss(loss *weirv1.ProcessLoss) string {
	if r := loss.Runtime; r != nil {
		subject := "an undeployed version"
		if r.Deployment != "" {
			subject = fmt.Sprint("version ", r.Version)
		}
		return fmt.Sprintf("the runtime process of %s on %s %.200s", subject, loss.Node, r.Cause)
	}
	return fmt.Sprintf("the serving process on %s %s", loss.Node, wording.Plain.Exit(loss.Exit))
}

// ShowLosses adds lost processes to the history of a deployment, for display. It skips those that precede the deployment.
func ShowLosses(d *weirv1.Deployment, losses []*weirv1.ProcessLoss) {
	for _, loss := range losses {
		at := loss.Time.AsTime()
		if at.Before(d.CreatedAt.AsTime()) {
			continue
		}
		note := &weirv1.DeploymentNote{Time: loss.Time, What: NoteLost, Text: DescribeLoss(loss), Model: d.Model, Version: d.Version}
		position := 0
		for i, earlier := range d.Notes {
			if earlier.Time.AsTime().After(at) {
				continue
			}
			position = i + 1
			if earlier.What == NoteServing || note.Version == 0 { // The first version may still be loading.
				note.Model, note.Version = earlier.Model, earlier.Version
			}
		}
		note.Version = cmp.Or(loss.Runtime.GetVersion(), note.Version)
		d.Notes = slices.Insert(d.Notes, position, note)
	}
}
