package settings

import (
	"fmt"
	"slices"
)

// This file compares a warm start with the job whose model it continues.

func (job Job) earlier() Job { return Job{Settings: job.Earlier} }

func inEarlierJob(feature Feature) func(Job) Presence {
	return func(job Job) Presence {
		if job.Earlier == nil {
			return Unknown
		}
		return Of(job.earlier())[feature]
	}
}

// repeatsData is never Present for a stream, which may have new files by the time the job starts.
func repeatsData(job Job) Presence {
	if !job.RepeatsData {
		return Unknown
	}
	return not(is(true)(job.splitSetting("follow")))
}

// completedEpoch is Unknown if the earlier model may date from its first epoch, whose records still count as new.
func completedEpoch(job Job) Presence {
	for _, name := range []string{"validation", "stop_after", "fork", "refit"} {
		if isSet(job.earlier().setting(name)) != Absent {
			return Unknown
		}
	}
	return Present
}

// hasOtherLayers compares only the units of layers. The task finds other differences between the tensors.
func hasOtherLayers(job Job) Presence {
	units, isKnown := layerUnits(job)
	earlierUnits, isEarlierKnown := layerUnits(job.earlier())
	if !isKnown || !isEarlierKnown || slices.Equal(units, earlierUnits) {
		return Unknown
	}
	return Present
}

// layerUnits lists the units of a built-in network's layers. The units of a cross layer depend on the data.
func layerUnits(job Job) (units []string, isKnown bool) {
	layers := job.setting("model.layers")
	if layers.isUnknown() || anyOf(isProgram(job.setting("model")), isSet(job.setting("catalog")), isSet(job.setting("refit"))) != Absent {
		return nil, false
	}
	items, _ := layers.json.([]any)
	for _, item := range items {
		layer := value{json: item}
		count := layer.field("units")
		if count.isUnknown() || is("cross")(layer.field("type")) != Absent {
			return nil, false
		}
		if count.json != nil {
			units = append(units, fmt.Sprint(count.json))
		}
	}
	return units, true
}
