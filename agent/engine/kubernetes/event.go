package kubernetes

import (
	"strings"
	"time"
)

// eventSelector selects the events of pods, except those that report normal progress. "Pulling" stays, because a large
// image takes minutes.
const eventSelector = "involvedObject.kind=Pod,reason!=Scheduled,reason!=Pulled,reason!=Created,reason!=Started,reason!=Killing,reason!=FailedScheduling"

// event has the fields of a Kubernetes Event that the engine reads.
type event struct {
	Pod struct {
		UID string `json:"uid"`
	} `json:"involvedObject"`
	Reason  string    `json:"reason"`
	Message string    `json:"message"`
	At      time.Time `json:"lastTimestamp"`
}

// latestEvents returns the latest event of each pod, by its uid. It ignores the failures to mount a task's own Secret,
// which is created after the pod.
func latestEvents(events map[string]event) map[string]event {
	latest := make(map[string]event)
	for _, e := range events {
		if strings.Contains(e.Message, `volume "`+orderVolume+`"`) || strings.Contains(e.Message, `volume "`+settingsVolume+`"`) {
			continue
		}
		// Timestamps have whole seconds, so the message breaks ties. Otherwise the reason would alternate.
		if known, ok := latest[e.Pod.UID]; !ok || e.At.After(known.At) || (e.At.Equal(known.At) && e.Message > known.Message) {
			latest[e.Pod.UID] = e
		}
	}
	return latest
}
