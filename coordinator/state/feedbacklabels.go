package state

import (
	"fmt"
	"strings"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/workflow"
)

// LabeledDeployments returns the deployments that have labels, or had them and may still have open windows.
func (m *Machine) LabeledDeployments() []*weirv1.Deployment {
	return cloneMatching(m.state.Deployments, func(d *weirv1.Deployment) bool { return d.Settings.GetLabeled() })
}

func labelsOf(d *weirv1.Deployment) map[string]workflow.Label {
	labels := make(map[string]workflow.Label)
	for _, w := range cloneAll(d.Settings.GetLabels()) {
		labels[w.Name] = workflow.Label{Window: int64(w.WindowMs), Otherwise: w.Otherwise}
	}
	return labels
}

// labelsSetting formats a deployment's labels for its history.
func labelsSetting(d *weirv1.Deployment) string {
	var parts []string
	for _, w := range d.Settings.GetLabels() {
		otherwise := ""
		if w.Otherwise != nil {
			otherwise = fmt.Sprintf(", otherwise: %g", *w.Otherwise)
		}
		parts = append(parts, fmt.Sprintf("%s: {window: %s%s}", w.Name, time.Duration(w.WindowMs)*time.Millisecond, otherwise))
	}
	return "{" + strings.Join(parts, ", ") + "}"
}
